import type { LockMode, LockStore, StoreGuarantees } from '../../core/contract/index.js';

/** Why a fault cannot be caused: a text, so that none is left out by mistake. */
export type NotApplicable = `not applicable: ${string}`;

/** A fault that the suite can cause, or why it cannot. */
export type Hook<T> = T | NotApplicable;

/** Ends a fault. */
export type EndFault = () => Promise<void> | void;

/** Faults of the backend. All act on every store that was created, and on those created while they last. */
export interface ConformanceHooks {
  /** The server stops answering, as under SIGSTOP; connections stay open. Its clock runs on. */
  readonly pauseServer: Hook<() => Promise<EndFault> | EndFault>;
  /** The server cannot be reached, connections are refused. Its data are still there when the fault ends. */
  readonly refuseConnections: Hook<() => Promise<EndFault> | EndFault>;
  /** Every connection is closed once. New ones are accepted. */
  readonly breakConnections: Hook<() => Promise<void> | void>;
  /** Requests arrive and are carried out; their answers are not delivered. Its end closes the connections that it hit. */
  readonly dropReplies: Hook<() => Promise<EndFault> | EndFault>;
  /** The server restarts without its data. */
  readonly loseData: Hook<() => Promise<void> | void>;
}

export function isApplicable<T>(hook: T | NotApplicable): hook is T {
  return typeof hook !== 'string';
}

/** Creates a store, not opened, whose client is set up in a certain way. `undo` runs when the test has ended. */
export type CreateWithSettings = (onEnd: (undo: () => unknown) => void) => LockStore | Promise<LockStore>;

/** A store, as the suite needs to know it. */
export interface StoreConformance {
  /** A new store, not opened, on the same backend each time, one for each process. The suite opens and closes it. */
  createStore(): LockStore | Promise<LockStore>;
  /** What the store must promise. The suite checks that it does, and that it keeps it. */
  readonly guarantees: StoreGuarantees;
  /** The modes that the store must have. Default: `['exclusive']`. */
  readonly modes?: readonly LockMode['kind'][];
  /** The same for an address where connections are refused (ECONNREFUSED), with the store's default times to connect. */
  readonly createRefused: Hook<() => LockStore | Promise<LockStore>>;
  /** The faults that can be caused, each one implemented or not applicable. */
  readonly hooks: ConformanceHooks;
  /** Stores on the same backend whose clients are configured to return values in other forms: parsers, numbers as text, rows as arrays. */
  readonly clientSettings: Hook<Readonly<Record<string, CreateWithSettings>>>;
  /** `store` omits the tests that run through the engine, which a second client of the same store need not repeat. Default `all`. */
  readonly groups?: 'all' | 'store';
  /** Factor for every lease, wait and bound: 1 for leases in ms (shortest: 100 ms), 20 for leases in whole seconds, from two. Default 1. */
  readonly timeScale?: number;
  /** The session timeout in ms, for a store whose sessions do not follow the `ttl` of a lock. Default 2500, times `timeScale`. */
  readonly sessionTime?: number;
}

/** The functions of a test runner that the suite calls. Those of Jest, Vitest and `node:test` fit. */
export interface ConformanceRunner {
  describe(name: string, body: () => void): unknown;
  test(name: string, body: () => Promise<void>, timeout: number): unknown;
}

/** The runner whose functions are global, as Jest's are and Vitest's with `globals: true`. */
export function globalRunner(): ConformanceRunner {
  const { describe, test } = globalThis as Partial<ConformanceRunner>;
  if (describe === undefined || test === undefined) {
    throw new Error(
      'storeConformance() found no global describe() and test(). Hand them over: storeConformance(name, options, { describe, test }).',
    );
  }
  return { describe, test };
}
