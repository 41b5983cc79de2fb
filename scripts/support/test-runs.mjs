import {
  ensureBenchmarkPackages,
  ensureBrowser,
  ensureBrowserPackages,
  ensureBuild,
  ensureMysql,
  ensureServer,
  ensureTestDependencies,
} from './ensure.mjs';
import { jestProjects } from './jest.mjs';
import { headline } from './run.mjs';
import { ensureSampleApp } from './sample-app.mjs';
import { programsOf } from './stores.mjs';
import { ALONE, FULL_CONFORMANCE, LONG_FAULTS, QUICK } from './test-plan.mjs';
import { typeTests } from './type-tests.mjs';

// They wait for most of the time: two cores serve more than twice as many. Each restarts when it has grown: Jest keeps what a file has loaded.
const WORKERS = ['--maxWorkers=5', '--workerIdleMemoryLimit=600MB'];

export async function prepareTests() {
  await ensureTestDependencies();
  await ensureBuild();
  await ensureSampleApp();
  for (const program of programsOf()) await ensureServer(program);
}

/** What `npm test` runs. */
export async function quickTests(args = []) {
  headline('types');
  const code = await typeTests();
  headline('unit, e2e, integration, faults');
  return [
    { code, passed: 0, failed: code === 0 ? 0 : 1, skipped: 0 },
    await jestProjects(QUICK, [...WORKERS, ...args]),
  ];
}

/** What `npm run test:all` runs besides. */
export async function longTests() {
  await ensureBenchmarkPackages();
  await ensureBrowserPackages();
  await ensureBrowser();
  await ensureMysql();
  headline('the whole contract on every store and client');
  const contract = await jestProjects(FULL_CONFORMANCE, WORKERS);
  headline('pages in a browser');
  const alone = await jestProjects(ALONE, ['--runInBand']);
  headline('chaos, clusters, leaks');
  return [contract, alone, await jestProjects(LONG_FAULTS, ['--maxWorkers=2'])];
}
