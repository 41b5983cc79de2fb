import { jest } from '@jest/globals';
import { TIMEOUT_MS } from './project.js';
import { testTypes } from './types.js';

jest.setTimeout(TIMEOUT_MS);

testTypes([12]);
