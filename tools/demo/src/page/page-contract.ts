import type { DemoEvent, Instance, RunResult, Scenario } from '../harness/demo-contract.js';

/** What the page shows besides the events of a run. */
export interface PageState {
  readonly type: 'state';
  readonly store: string;
  readonly stores: readonly string[];
  /** A status message while a store is being opened, otherwise `null`. */
  readonly waiting: string | null;
  /** Whether a run is in progress, so that no other can start. */
  readonly busy: boolean;
  readonly scenarios: readonly Scenario[];
  readonly instances: readonly Instance[];
  readonly results: readonly RunResult[];
}

export type PageEvent =
  | PageState
  | DemoEvent
  | (Pick<PageState, 'busy'> & { readonly type: 'busy' })
  /** An operation failed. The terminal has the details. */
  | { readonly type: 'failed'; readonly text: string };

/** The options of `servePage()`. */
export interface PageSettings {
  /**
   * For each store, a function that starts a private server and returns its URL, or `undefined` if the store needs
   * none.
   */
  readonly stores: Readonly<Record<string, () => Promise<string | undefined>>>;
  /** The initial store. */
  readonly store: string;
  /** Throws if `redis-server` is not installed. */
  readonly needRedis: () => void;
  readonly quick: boolean;
  /** The preferred port. It is fixed, so that an open tab reconnects after a restart. */
  readonly port: number;
}
