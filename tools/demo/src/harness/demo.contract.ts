/**
 * What the readers of the demo, its command line and its page, build on. Nothing here prints: a run reports events, and returns its figures.
 * All of it is plain data that survives `JSON.stringify()`, so that events can be sent to a browser as they are.
 */

/** One task, done wrong and done right. */
export interface Scenario {
  /** As in `npm run demo -- flash-sale`. */
  readonly name: ScenarioName;
  readonly title: string;
  /** What goes wrong without protection, and why. */
  readonly why: string;
  /** What it teaches, in one sentence. */
  readonly lesson: string;
  /** Its ways to do the task, in the order in which they make sense. */
  readonly protections: readonly Protection[];
  /** What its figures depend on, and an application of your own has otherwise. */
  readonly settings: string;
  /** The columns of its table, in order. */
  readonly figures: readonly Figure[];
  /** What {@link RunResult.faults} counts, as the title of a column: `oversold`. */
  readonly fault: string;
}

export type ScenarioName = 'flash-sale' | 'payment-callback' | 'cluster-cron' | 'points';

/** One way to do the task of a scenario. */
export interface Protection {
  /** Unique within its scenario. */
  readonly name: string;
  readonly title: string;
  /** Whether it is too weak, so that the run must show the fault. The others must never show it. */
  readonly faultExpected: boolean;
  /** Why the present store cannot run it; it is left out then. */
  readonly unavailable?: string;
}

/** What one number of a result means. */
export interface Figure {
  /** Its key in {@link RunResult.figures}. */
  readonly name: string;
  readonly title: string;
  /** `count` unless it is given. */
  readonly unit?: 'ms' | 's' | '/s';
  /** Whether it is in a result only if there is something to count; its column is shown then. */
  readonly rare?: boolean;
}

/** What a run has come to. The figures are read from the database when it is over. */
export interface RunResult {
  readonly scenario: ScenarioName;
  readonly protection: string;
  /** A number for each {@link Figure} that applies to this protection. */
  readonly figures: Readonly<Record<string, number>>;
  /** How often the fault has happened: see {@link Scenario.fault}. */
  readonly faults: number;
  /** What else was not as it should be, such as an order whose buyer got no confirmation. */
  readonly problems: readonly string[];
  /** Whether there are no problems, and the fault was seen if, and only if, it was expected. */
  readonly ok: boolean;
  readonly seconds: number;
}

/** `starting` → `running` ⇄ `paused`; then `stopped` (it has ended what it did) or `killed` (it has not). */
export type InstanceState = 'starting' | 'running' | 'paused' | 'stopping' | 'stopped' | 'killed';

/** One process of the application. */
export interface Instance {
  /** Such as `instance-2`. It is what stores show as the holder of a lock. A replacement has a name of its own. */
  readonly name: string;
  readonly pid: number;
  readonly state: InstanceState;
}

/** What is reported while a scenario runs. `instance` comes between the runs too. */
export type DemoEvent =
  | { readonly type: 'started'; readonly scenario: ScenarioName; readonly protection: string }
  | ({ readonly type: 'instance' } & Instance)
  /** What happens now, for people: "instance-2 holds the lock, and is killed". */
  | { readonly type: 'step'; readonly text: string }
  /** A line of the warnings and errors that an instance has logged. A lock that is lost is one; it belongs to some scenarios. */
  | { readonly type: 'log'; readonly instance: string; readonly text: string }
  /** How many requests were sent and answered so far, and by whom. Those that only warm up the code do not count. */
  | {
      readonly type: 'requests';
      readonly sent: number;
      readonly answered: number;
      readonly answeredBy: Readonly<Record<string, number>>;
    }
  /** What the database has at this moment: stock, orders, shipments, points, … */
  | { readonly type: 'data'; readonly now: Readonly<Record<string, number>> }
  /** Who has a lock. Comes when the holder, its token or the queue has changed; some holds are too short to be seen. */
  | {
      readonly type: 'lock';
      readonly key: string;
      /** The name of an instance; `null` when the key is free. */
      readonly holder: string | null;
      /** As text: JSON has no such numbers. `null` where the store has no tokens. */
      readonly fencingToken: string | null;
      /** How many instances queue for it. */
      readonly waiters: number;
    }
  | { readonly type: 'finished'; readonly result: RunResult };

/** The application in several processes, its database, and the scenarios that can be run on them. Made by `openDemo()`. */
export interface Demo {
  readonly scenarios: readonly Scenario[];
  /** Those that run or are paused now. */
  readonly instances: readonly Instance[];
  /** Where the application answers, once an instance has started. */
  readonly url: string;
  /** @returns a function that ends the subscription */
  listen(listener: (event: DemoEvent) => void): () => void;
  /**
   * Runs a scenario under one of its protections. Missing instances are started first. One at a time.
   *
   * @param signal ends the run early, which then rejects with the signal's reason
   * @throws Error when a run is under way, or there is no such scenario or protection
   */
  run(scenario: ScenarioName, protection: string, signal?: AbortSignal): Promise<RunResult>;
  /** Ends an instance at once (SIGKILL). The next run replaces it; {@link start} does so now. */
  kill(instance: string): Promise<void>;
  /** Lets an instance end what it does, and stops it (SIGTERM). */
  stop(instance: string): Promise<void>;
  /** Stops its time (SIGSTOP), as a long garbage collection or a suspended machine would. */
  pause(instance: string): void;
  /** Lets a paused instance go on (SIGCONT). */
  resume(instance: string): void;
  /** Starts one more instance. */
  start(): Promise<Instance>;
  /** Stops all instances and closes the database. */
  close(): Promise<void>;
}

/** What `openDemo()` takes. */
export interface DemoSettings {
  /** Where the locks are. @default 'sqlite' */
  readonly store?: string;
  /** The server of the store. With `postgres` the data is there too, in a schema of its own; otherwise it is in an SQLite file. */
  readonly url?: string;
  /** Fewer buyers and shorter waits, for tests. @default false */
  readonly quick?: boolean;
}
