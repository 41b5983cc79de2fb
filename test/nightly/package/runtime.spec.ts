import { jest } from '@jest/globals';
import { TIMEOUT_MS } from '../../package/project.js';
import { applications, builds, features, testOn, testTransactionsGuide, useProjects } from '../../package/runtime.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useProjects([11, 12]);

// With test/package, the applications and the features run on every version.
testOn(sandbox, 11, [applications, features]);
testOn(sandbox, 12, [features, builds]);
testTransactionsGuide(sandbox, 11);
