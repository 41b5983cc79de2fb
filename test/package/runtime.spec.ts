import { jest } from '@jest/globals';
import { TIMEOUT_MS } from './project.js';
import { applications, builds, features, testOn, testTransactionsGuide, useProjects } from './runtime.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useProjects([10, 12], [20]);

// The oldest versions, which can also run the CommonJS build. The other specs of this folder mostly use Nest 12.
testOn(sandbox, { nest: 10, node: 20 }, [applications, features, builds]);
testOn(sandbox, { nest: 12, node: 20 }, [applications]);
testTransactionsGuide(sandbox, 12);
