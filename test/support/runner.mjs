import { availableParallelism } from 'node:os';
import { relative } from 'node:path/posix';
import JestRunner from 'jest-runner';

/**
 * The phases of a run, in order. A spec runs in the first phase that matches its path and project. A lease expires
 * even while a compiler has the CPU, so only the specs that mostly wait share a core.
 */
const PHASES = [
  // These spend about 85 % of their time waiting for leases and timeouts, so they can all run at once.
  { specs: /^contract\//, project: 'contract', workersPerCore: 5 },
  // The rest of the same specs. Their faults would disturb the first phase on an external server.
  { specs: /^contract\//, workersPerCore: 5 },
  // These are CPU-bound, so each gets a core.
  { specs: /(^|\/)(unit|simulation|e2e|compiler|package)\/|^browser\/site\./, workersPerCore: 1 },
  // The others spend about 70 % of their time waiting for servers.
  { specs: /./, workersPerCore: 2 },
];

/** Runs the specs in phases. Each phase has its own number of workers, up to `maxWorkers`. */
export default class PhasedRunner {
  supportsEventEmitters = true;
  #listeners = new Set();

  constructor(globalConfig, context) {
    this.globalConfig = globalConfig;
    this.context = context;
  }

  on(...listener) {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async runTests(tests, watcher, options) {
    const phaseOf = ({ path, context }) => {
      const { name } = context.config.displayName;
      return PHASES.find(({ specs, project = name }) => project === name && specs.test(relative('test', path)));
    };
    for (const phase of PHASES) {
      const own = tests.filter((test) => phaseOf(test) === phase);
      if (own.length === 0 || watcher.isInterrupted()) continue;
      const workers = phase.workersPerCore * availableParallelism();
      const maxWorkers = Math.min(workers, own.length, this.globalConfig.maxWorkers);
      const runner = new JestRunner({ ...this.globalConfig, maxWorkers }, this.context);
      for (const listener of this.#listeners) runner.on(...listener);
      await runner.runTests(own, watcher, options);
    }
  }
}
