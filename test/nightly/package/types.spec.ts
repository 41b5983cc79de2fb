import { jest } from '@jest/globals';
import { TIMEOUT_MS } from '../../package/project.js';
import { testTypes } from '../../package/types.js';

jest.setTimeout(TIMEOUT_MS);

testTypes([10, 11]);
