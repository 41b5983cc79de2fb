/**
 * The interface between the demo harness and its two front ends, the command line and the page. Events and results are
 * plain JSON data, so that they can be sent to a browser unchanged.
 */

/** A concurrency problem, with strategies that do and do not solve it. */
export interface Scenario {
  /** As in `npm run demo -- flash-sale`. */
  readonly name: ScenarioName;
  readonly title: string;
  /** What goes wrong without protection, and why. */
  readonly why: string;
  /** The takeaway, in a sentence or two. */
  readonly lesson: string;
  /** The strategies, in display order. */
  readonly protections: readonly Protection[];
  /** The demo's settings that affect the results and differ from those of a typical application. */
  readonly settings: string;
  /** The columns of its table, in order. */
  readonly figures: readonly Figure[];
  /** What {@link RunResult.faults} counts, as the title of a column: `oversold`. */
  readonly fault: string;
}

export type ScenarioName = 'flash-sale' | 'payment-callback' | 'cluster-cron' | 'transfer' | 'settlement';

/** One strategy for the problem of a scenario. */
export interface Protection {
  /** Unique within its scenario. */
  readonly name: string;
  /** Also used as a heading, so it must be clear without the neighbouring rows. */
  readonly title: string;
  /** Whether the strategy is flawed, so that the run must show the fault. Other strategies must never show it. */
  readonly faultExpected: boolean;
  /** The reason why the current store or system cannot run the strategy, in which case it is skipped. */
  readonly unavailable?: string;
}

/** A numeric column of the result table. */
export interface Figure {
  /** Its key in {@link RunResult.figures}. */
  readonly name: string;
  readonly title: string;
  /** The unit. Omitted for a plain count. */
  readonly unit?: 'ms' | 's' | '/s';
  /** Whether the column is hidden while all of its values are 0. */
  readonly rare?: boolean;
}

/** The result of a run. The figures are read from the database after it has finished. */
export interface RunResult {
  readonly scenario: ScenarioName;
  readonly protection: string;
  /** A number for each {@link Figure} of the scenario. */
  readonly figures: Readonly<Record<string, number>>;
  /** The number of faults: see {@link Scenario.fault}. */
  readonly faults: number;
  /** What was not expected, such as an order whose buyer got no confirmation, or a fault despite the protection. */
  readonly problems: readonly string[];
  /** Whether there are no problems. */
  readonly ok: boolean;
  readonly seconds: number;
}

/** `starting` → `running` ⇄ `paused`, then `stopped` (gracefully) or `killed`. */
export type InstanceState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed';

/** One process of the application. */
export interface Instance {
  /** The name that stores report as the lock holder, such as `instance-2`. A replacement gets a new name. */
  readonly name: string;
  readonly pid: number;
  readonly state: InstanceState;
}

/** An event of a run. `instance` events also occur between runs. */
export type DemoEvent =
  | { readonly type: 'started'; readonly scenario: ScenarioName; readonly protection: string }
  | ({ readonly type: 'instance' } & Instance)
  /** Something that has happened in this run, such as "instance-2 is killed". */
  | { readonly type: 'step'; readonly text: string }
  /** A warning or error that an instance logged. Some scenarios are expected to log a lost lock. */
  | { readonly type: 'log'; readonly instance: string; readonly text: string }
  /** The number of requests sent and completed so far, excluding warm-up requests. */
  | {
      readonly type: 'requests';
      readonly sent: number;
      readonly answered: number;
      readonly answeredBy: Readonly<Record<string, number>>;
    }
  /** The current values in the database, such as the stock or the number of shipments. */
  | { readonly type: 'data'; readonly now: Readonly<Record<string, number>> }
  /** The instances that are doing the locked work. One that is not the holder has lost its lock. */
  | { readonly type: 'working'; readonly instances: readonly string[] }
  /** A change of a lock's holder, token or queue. Locks are polled, so short holds may be missed. */
  | {
      readonly type: 'lock';
      readonly key: string;
      /** The name of an instance; `null` when the key is free. */
      readonly holder: string | null;
      /** A string, because JSON has no bigint. `null` if the store has no tokens. */
      readonly fencingToken: string | null;
      /** The number of waiting instances. */
      readonly waiters: number;
    }
  | { readonly type: 'finished'; readonly result: RunResult };

/**
 * The application in several processes, its database, and the scenarios that can be run on them. Made by `openDemo()`.
 */
export interface Demo {
  readonly scenarios: readonly Scenario[];
  /** The running and paused instances. */
  readonly instances: readonly Instance[];
  /** The application's URL, once an instance has started. */
  readonly url: string;
  /** @returns a function that ends the subscription */
  listen(listener: (event: DemoEvent) => void): () => void;
  /**
   * Runs one strategy of a scenario, after starting any missing instances.
   *
   * @param signal ends the run early, which then rejects with the signal's reason
   * @throws Error when a run is in progress, or the scenario or strategy does not exist
   */
  run(scenario: ScenarioName, protection: string, signal?: AbortSignal): Promise<RunResult>;
  /**
   * Kills an instance (SIGKILL), unless it has exited. The next run replaces it, or {@link start} does so immediately.
   * If it was just reported as a holder, this waits up to 2 s for it to hold a lock again. A step says if it did.
   */
  kill(instance: string): Promise<void>;
  /** Stops an instance gracefully (SIGTERM). */
  stop(instance: string): Promise<void>;
  /**
   * Freezes an instance (SIGSTOP), as a long garbage collection or a suspended machine would. It waits for a holder
   * like {@link kill}. During a run, the instance resumes after 10 s.
   */
  pause(instance: string): Promise<void>;
  /** Resumes a paused instance (SIGCONT). */
  resume(instance: string): void;
  /** Starts one more instance. */
  start(): Promise<Instance>;
  /** Stops all instances and closes the database. */
  close(): Promise<void>;
}

/** The options of `openDemo()`. */
export interface DemoSettings {
  /** The lock store. @default 'sqlite' */
  readonly store?: string;
  /**
   * The URL of the store's server. With `postgres` it also holds the data, in a separate schema; otherwise the data is
   * in an SQLite file.
   */
  readonly url?: string;
  /** Fewer buyers and shorter waits, for tests. @default false */
  readonly quick?: boolean;
  /** Whether a run lingers where a person would otherwise miss something. @default false */
  readonly paced?: boolean;
}
