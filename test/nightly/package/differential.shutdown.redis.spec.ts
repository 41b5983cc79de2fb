import { jest } from '@jest/globals';
import { TIMEOUT_MS } from '../../package/project.js';
import { testShutdown } from '../../package/shutdown.js';

jest.setTimeout(TIMEOUT_MS);

testShutdown([10, 12]);
