import type { LockMode, LockStore, RecordStore, StoreGuarantees } from '../../core/contract/index.js';

/**
 * A hook, or the reason why it does not apply, so that none is omitted by mistake.
 *
 * @experimental It can change in any release.
 */
export type Hook<T> = T | `not applicable: ${string}`;

/**
 * Ends a fault.
 *
 * @experimental It can change in any release.
 */
export type EndFault = () => Promise<void> | void;

/**
 * Hooks that inject faults into the backend. A fault affects every store, even those created while it lasts.
 *
 * @experimental It can change in any release.
 */
export interface ConformanceHooks {
  /** Makes the server stop responding, as SIGSTOP does. Connections stay open and its clock keeps running. */
  readonly pauseServer: Hook<() => Promise<EndFault> | EndFault>;
  /** Makes the server unreachable: connections are refused. Its data survives the fault. */
  readonly refuseConnections: Hook<() => Promise<EndFault> | EndFault>;
  /** Closes every open connection. New connections are accepted. */
  readonly breakConnections: Hook<() => Promise<void> | void>;
  /** Lets the server execute requests, but drops its replies. Ending the fault closes the affected connections. */
  readonly dropReplies: Hook<() => Promise<EndFault> | EndFault>;
  /** Restarts the server without its data. */
  readonly loseData: Hook<() => Promise<void> | void>;
}

/**
 * Creates an unopened store with non-default client settings. A function passed to `onEnd` runs after the test.
 *
 * @experimental It can change in any release.
 */
export type CreateWithSettings = (
  timeout: number,
  onEnd: (undo: () => unknown) => void,
) => LockStore | Promise<LockStore>;

/**
 * The description of a store for {@link storeConformance}.
 *
 * @experimental It can change in any release.
 */
export interface StoreConformance {
  /**
   * Creates an unopened store, always on the same backend. Each represents one process; the suite opens and closes it.
   *
   * @param timeout the command timeout to give the store, in ms: 2000 in a test that injects a fault, and otherwise
   * 10000, both times `timeScale`
   */
  createStore(timeout: number): LockStore | Promise<LockStore>;
  /** The expected guarantees. The suite checks that the store both declares and meets them. */
  readonly guarantees: StoreGuarantees;
  /** The lock modes that the store must support. Default: `['exclusive']`. */
  readonly modes?: readonly LockMode['kind'][];
  /** Whether the store implements `transfer()`. Default: `true` if its locks expire by a lease. */
  readonly transfers?: boolean;
  /** Whether the store implements `list()`. Default `true`. */
  readonly lists?: boolean;
  /** Creates a store, with default connection timeouts, for an address that refuses connections (ECONNREFUSED). */
  readonly createRefused: Hook<() => LockStore | Promise<LockStore>>;
  /** The hooks that inject faults. */
  readonly hooks: ConformanceHooks;
  /** Named factories for stores whose clients return values in other forms, such as numbers as strings. */
  readonly clientSettings: Hook<Readonly<Record<string, CreateWithSettings>>>;
  /** `store` omits the tests through the engine, which a store's second client need not repeat. Default `all`. */
  readonly groups?: 'all' | 'store';
  /** The factor for all durations: 1 if the backend supports leases of 100 ms, 20 if it needs 2 s. Default 1. */
  readonly timeScale?: number;
  /** The session timeout in ms, if sessions do not follow the `ttl` of a lock. Default 2500, times `timeScale`. */
  readonly sessionTime?: number;
}

/**
 * The description of a record store for {@link recordConformance}.
 *
 * @experimental It can change in any release.
 */
export interface RecordConformance {
  /** Creates an unopened store, always on the same backend. Each represents one process. */
  createStore(): RecordStore;
  /** Whether the store has `watch()`, and its server allows notifications. Default `true`. */
  readonly watches?: boolean;
}

/**
 * The functions of a test runner, such as Jest, Vitest or `node:test`.
 *
 * @experimental It can change in any release.
 */
export interface ConformanceRunner {
  describe(name: string, body: () => void): unknown;
  test(name: string, body: () => Promise<void>, timeout: number): unknown;
}

export function isApplicable<T>(hook: Hook<T>): hook is T {
  return typeof hook !== 'string';
}

export function globalRunner(): ConformanceRunner {
  const { describe, test } = globalThis as Partial<ConformanceRunner>;
  if (describe === undefined || test === undefined) {
    throw new Error(
      'The conformance suite found no global describe() and test(). Pass { describe, test } as its third argument.',
    );
  }
  return { describe, test };
}
