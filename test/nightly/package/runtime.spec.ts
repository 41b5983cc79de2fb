import { jest } from '@jest/globals';
import { TIMEOUT_MS } from '../../package/project.js';
import { applications, builds, features, testOn, testTransactionsGuide, useProjects } from '../../package/runtime.js';

jest.setTimeout(TIMEOUT_MS);
const sandbox = useProjects([10, 11, 12], [20, 22, 24]);

// With test/package, the applications run on every pair, and the features on every version. Nest 12 is ESM only, so its
// features run on both the oldest and the newest module loader.
testOn(sandbox, { nest: 10, node: 22 }, [applications]);
testOn(sandbox, { nest: 10, node: 24 }, [applications]);
testOn(sandbox, { nest: 11, node: 20 }, [applications]);
testOn(sandbox, { nest: 11, node: 22 }, [applications, features]);
testOn(sandbox, { nest: 11, node: 24 }, [applications]);
testOn(sandbox, { nest: 12, node: 20 }, [features]);
testOn(sandbox, { nest: 12, node: 22 }, [applications]);
testOn(sandbox, { nest: 12, node: 24 }, [applications, features, builds]);
testTransactionsGuide(sandbox, 11);
