import { TestEnvironment } from 'jest-environment-node';

// npm exports this setting of .npmrc. The package tests must resolve peer dependencies as a user's npm does.
delete process.env.npm_config_legacy_peer_deps;

/** Never calls back, which the language permits. */
class InertFinalizationRegistry {
  register() {}
  unregister() {}
}

const LOG_LINES = 40;
/** The smallest step that is reported, in ms. Leases allow for less than 20 ms of drift at the tests' usual `ttl`. */
const CLOCK_STEP_MS = 10;

/** Changes only if the system clock is stepped. A spec's fake timers do not reach this module. */
const clockOffset = () => Date.now() - performance.now();

/** Keeps only the tests that `slow.ts` has marked, or only the others. Those that go are not reported as skipped. */
function prune(group, keepsSlow, isSlow = false) {
  group.children = group.children.filter((child) => {
    if (child.type === 'test') return isSlow === keepsSlow;
    prune(child, keepsSlow, isSlow || child.name === '[slow]');
    return child.children.length > 0;
  });
}

/**
 * Jest's Node environment. It leaves out the tests of another level. At a failure, it shows the servers' logs and any
 * step of the system clock. It also cleans up what would outlive a spec.
 */
export default class Environment extends TestEnvironment {
  /** The servers whose log has been shown. Later failures of a spec are usually caused by the first. */
  #shown = new WeakSet();
  #clockOffsetAtStart = 0;

  /** Registered by ServerProcess. */
  get #servers() {
    return [...(this.global.startedServers ?? [])];
  }

  async setup() {
    await super.setup();
    // Specs take a key by dropping its handle. The engine would report that whenever the garbage collector happens to
    // run. `leaked.process.ts` tests the report in a process that controls the collector.
    this.global.FinalizationRegistry = InertFinalizationRegistry;
  }

  handleTestEvent({ name, test }, { rootDescribeBlock }) {
    const { SLOW_TESTS } = this.global;
    if (name === 'run_start' && SLOW_TESTS) prune(rootDescribeBlock, SLOW_TESTS === 'only');
    if (name === 'test_start') this.#clockOffsetAtStart = clockOffset();
    if (name !== 'test_fn_failure') return;
    this.#reportClockStep(test);
    this.#showLogs(test);
  }

  /** Servers expire leases by the system clock, which the host of a virtual machine can step at any time. */
  #reportClockStep(test) {
    const step = Math.round(clockOffset() - this.#clockOffsetAtStart);
    if (Math.abs(step) < CLOCK_STEP_MS) return;
    test.errors.push(new Error(`The system clock was stepped by ${step} ms during this test.`));
  }

  #showLogs(test) {
    for (const server of this.#servers.filter((each) => !this.#shown.has(each))) {
      this.#shown.add(server);
      const log = server.output.trimEnd().split('\n').slice(-LOG_LINES).join('\n');
      this.global.console.error(
        `"${test.name}" has failed. ${server.name} ${server.state}. Its log ends with:\n${log}`,
      );
    }
  }

  async teardown() {
    // A spec's copy of `process` never emits 'exit'.
    const leftovers = this.#servers.filter(({ pid }) => pid !== 0);
    await Promise.all(leftovers.map((server) => server.kill()));
    await super.teardown();
    for (const { name } of leftovers) console.warn(`Killed ${name}, which a spec left running.`);
  }
}
