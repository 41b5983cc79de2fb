import { jest } from '@jest/globals';
import { TIMEOUT_MS } from './project.js';
import { applications, builds, features, testOn, testTransactionsGuide, useProjects } from './runtime.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useProjects([10, 12]);

// The oldest version, which can also run the CommonJS build. The other specs of this folder mostly use Nest 12.
testOn(sandbox, 10, [applications, features, builds]);
testOn(sandbox, 12, [applications]);
testTransactionsGuide(sandbox, 12);
