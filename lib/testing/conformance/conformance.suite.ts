import type { LockStore, StoreGuarantees } from '../../core/contract/index.js';
import { ConformanceContext } from './conformance.context.js';
import { isApplicable } from './conformance.options.js';
import type { ConformanceHooks, ConformanceRunner, StoreConformance } from './conformance.options.js';
import type { EngineProcess } from './engine-process.js';

/** Causes the fault of a test. @returns what ends it */
type Cause = () => Promise<() => Promise<void>>;

/** The tests of a group. Each is given a key that no other test uses, and an open store or process for every further parameter of its body. */
interface GroupOf<Client> {
  readonly test: (
    name: string,
    body: (context: ConformanceContext, key: string, ...clients: Client[]) => Promise<void>,
  ) => void;
  /** A test that needs a fault; left out where the store's spec says why there is no such fault. */
  readonly faultTest: (
    fault: keyof ConformanceHooks,
    name: string,
    body: (context: ConformanceContext, cause: Cause, key: string, ...clients: Client[]) => Promise<void>,
  ) => void;
}

const TEST_TIMEOUT = 90_000;
// Ends a test that hangs before its runner does, so that faults are ended and stores closed.
const BODY_TIMEOUT = 60_000;

/** Where the parts of the suite put their tests. */
export class ConformanceSuite {
  /** Those of the group that is being put together. */
  #tests: (() => void)[] | undefined;

  constructor(
    readonly options: StoreConformance,
    private readonly runner: ConformanceRunner,
  ) {}

  get guarantees(): StoreGuarantees {
    return this.options.guarantees;
  }

  group(name: string, body: () => void): void {
    const outer = this.#tests;
    const tests: (() => void)[] = [];
    this.#tests = tests;
    body();
    this.#tests = outer;
    // Some runners take a group without tests for a mistake.
    if (tests.length > 0) this.#define(() => this.runner.describe(name, () => tests.forEach((test) => test())));
  }

  /** A group whose tests use stores by themselves. */
  stores(name: string, body: (group: GroupOf<LockStore>) => void): void {
    this.#groupOf(name, (context, count) => context.stores(count), body);
  }

  /** A group whose tests use stores through the engine. */
  processes(name: string, body: (group: GroupOf<EngineProcess>) => void): void {
    this.#groupOf(name, (context, count) => context.processes(count), body);
  }

  test(name: string, body: (context: ConformanceContext) => Promise<void>): void {
    const run = async (): Promise<void> => {
      const context = new ConformanceContext(this.options);
      try {
        await context.completes(body(context), 'the test to end', BODY_TIMEOUT);
      } finally {
        await context.end();
      }
    };
    const timeout = TEST_TIMEOUT * Math.max(1, this.options.timeScale ?? 1);
    this.#define(() => this.runner.test(name, run, timeout));
  }

  #groupOf<Client>(
    name: string,
    clients: (context: ConformanceContext, count: number) => Promise<Client[]>,
    body: (group: GroupOf<Client>) => void,
  ): void {
    const test: GroupOf<Client>['test'] = (name, body) =>
      this.test(name, async (context) => body(context, context.key(), ...(await clients(context, body.length - 2))));
    const faultTest: GroupOf<Client>['faultTest'] = (fault, name, body) => {
      const hook = this.options.hooks[fault];
      if (!isApplicable(hook)) return;
      this.test(name, async (context) => {
        const cause: Cause = async () => {
          const end = await hook();
          let ended = false;
          const endOnce = async (): Promise<void> => {
            if (!ended) await end?.();
            ended = true;
          };
          // Before the stores are closed, whatever becomes of the test.
          context.onEnd(endOnce);
          return endOnce;
        };
        return body(context, cause, context.key(), ...(await clients(context, body.length - 3)));
      });
    };
    this.group(name, () => body({ test, faultTest }));
  }

  #define(definition: () => unknown): void {
    if (this.#tests === undefined) definition();
    else this.#tests.push(() => void definition());
  }
}
