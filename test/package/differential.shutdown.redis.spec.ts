import { jest } from '@jest/globals';
import { TIMEOUT_MS } from './project.js';
import { testShutdown } from './shutdown.js';

jest.setTimeout(TIMEOUT_MS);

// test/integration/nest compares shutdowns on Nest 12.
testShutdown([11]);
