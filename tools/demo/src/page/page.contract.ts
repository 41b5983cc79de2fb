import type { DemoEvent, Instance, RunResult, Scenario } from '../harness/demo.contract.js';

/** What the page shows besides the events of a run. */
export interface PageState {
  readonly type: 'state';
  readonly store: string;
  readonly stores: readonly string[];
  /** What goes on instead of a run: a store that is opened. `null`: nothing. */
  readonly waiting: string | null;
  /** Whether something runs, so that nothing else can be started. */
  readonly busy: boolean;
  readonly scenarios: readonly Scenario[];
  readonly instances: readonly Instance[];
  readonly results: readonly RunResult[];
}

export type PageEvent =
  | PageState
  | DemoEvent
  | (Pick<PageState, 'busy'> & { readonly type: 'busy' })
  /** Something could not be done; the log of the script says more. */
  | { readonly type: 'failed'; readonly text: string };

/** What `servePage()` takes. */
export interface PageSettings {
  /** Starts a private server for each store, and gives its URL. `undefined`: it needs none. */
  readonly stores: Readonly<Record<string, () => Promise<string | undefined>>>;
  /** The one that it begins with. */
  readonly store: string;
  /** Throws if `redis-server` is not installed. */
  readonly needRedis: () => void;
  readonly quick: boolean;
  /** Where the page is if that is free: always the same, so that a tab finds it again after a restart. */
  readonly port: number;
}
