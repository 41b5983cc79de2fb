import {
  EXCLUSIVE,
  modeOf,
  SHARED,
  type LockMode,
  type LockStore,
  type StoreGuarantees,
} from '../../core/contract/index.js';
import { ConformanceContext } from './conformance-context.js';
import {
  isApplicable,
  type ConformanceHooks,
  type ConformanceRunner,
  type StoreConformance,
} from './conformance-options.js';
import type { EngineProcess } from './engine-process.js';

/** Injects the test's fault, and returns a function that ends it. */
type InjectFault = () => Promise<() => Promise<void>>;

/** Each test receives a unique key, and an open store or process for every further parameter that it declares. */
interface GroupOf<Client> {
  readonly test: (
    name: string,
    body: (context: ConformanceContext, key: string, ...clients: Client[]) => Promise<void>,
  ) => void;
  /** Omitted if the store's hook is not applicable. */
  readonly faultTest: (
    fault: keyof ConformanceHooks,
    name: string,
    body: (context: ConformanceContext, cause: InjectFault, key: string, ...clients: Client[]) => Promise<void>,
  ) => void;
}

/** A runner that can treat the slow groups differently. */
interface SuiteRunner extends ConformanceRunner {
  describeSlow?(name: string, body: () => void): unknown;
}

type GroupName = string | { readonly slow: string };

/** Marks a group that waits for timeouts or leases in real time. */
export function slow(name: string): GroupName {
  return { slow: name };
}

const TEST_TIMEOUT_MS = 90_000;
// Shorter than the runner's timeout, so that a test that hangs still ends its faults and closes its stores.
const BODY_TIMEOUT_MS = 60_000;

/** Collects the conformance tests and registers them with the test runner. */
export class ConformanceSuite {
  /** The tests of the group that is being defined. */
  #tests: (() => void)[] | undefined;

  constructor(
    readonly options: StoreConformance,
    private readonly runner: SuiteRunner,
  ) {}

  get guarantees(): StoreGuarantees {
    return this.options.guarantees;
  }

  get modes(): LockMode[] {
    const { modes = ['exclusive'] } = this.options;
    return [EXCLUSIVE, SHARED, modeOf(3)].filter(({ kind }) => modes.includes(kind));
  }

  get lists(): boolean {
    return this.options.lists ?? true;
  }

  get transfers(): boolean {
    return this.options.transfers ?? this.guarantees.expiry === 'lease';
  }

  group(name: GroupName, body: () => void): void {
    const outer = this.#tests;
    const tests: (() => void)[] = [];
    this.#tests = tests;
    body();
    this.#tests = outer;
    // Some runners treat an empty group as an error.
    if (tests.length > 0) this.#define(() => this.#describe(name, () => tests.forEach((test) => test())));
  }

  stores(name: GroupName, body: (group: GroupOf<LockStore>) => void): void {
    this.#groupOf(name, (context, count) => context.stores(count), body);
  }

  processes(name: GroupName, body: (group: GroupOf<EngineProcess>) => void): void {
    this.#groupOf(name, (context, count) => context.processes(count), body);
  }

  test(name: string, body: (context: ConformanceContext) => Promise<void>, injectsFault = false): void {
    const run = async (): Promise<void> => {
      const context = new ConformanceContext(this.options, injectsFault);
      try {
        await context.completes(body(context), 'the test to end', BODY_TIMEOUT_MS);
      } finally {
        await context.end();
      }
    };
    const timeout = TEST_TIMEOUT_MS * Math.max(1, this.options.timeScale ?? 1);
    this.#define(() => this.runner.test(name, run, timeout));
  }

  #groupOf<Client>(
    name: GroupName,
    clients: (context: ConformanceContext, count: number) => Promise<Client[]>,
    body: (group: GroupOf<Client>) => void,
  ): void {
    const test: GroupOf<Client>['test'] = (name, body) =>
      this.test(name, async (context) => body(context, context.key(), ...(await clients(context, body.length - 2))));
    const faultTest: GroupOf<Client>['faultTest'] = (fault, name, body) => {
      const hook = this.options.hooks[fault];
      if (!isApplicable(hook)) return;
      const run = async (context: ConformanceContext): Promise<void> => {
        const cause: InjectFault = async () => {
          const end = await hook();
          let ended = false;
          const endOnce = async (): Promise<void> => {
            if (!ended) await end?.();
            ended = true;
          };
          // Clean-ups run in reverse order, so the fault ends before the stores are closed, even if the test fails.
          context.onEnd(endOnce);
          return endOnce;
        };
        return body(context, cause, context.key(), ...(await clients(context, body.length - 3)));
      };
      this.test(name, run, true);
    };
    this.group(name, () => body({ test, faultTest }));
  }

  #describe(name: GroupName, body: () => void): unknown {
    const { runner } = this;
    if (typeof name === 'string') return runner.describe(name, body);
    return runner.describeSlow ? runner.describeSlow(name.slow, body) : runner.describe(name.slow, body);
  }

  #define(definition: () => unknown): void {
    if (this.#tests === undefined) definition();
    else this.#tests.push(() => void definition());
  }
}
