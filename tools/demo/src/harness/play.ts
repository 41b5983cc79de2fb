import type { Kysely } from 'kysely';
import type { LockService } from 'nestjs-distributed-lock';
import type { FinalReply, RequestOptions } from './client.js';
import type { Cluster } from './cluster.js';
import type { Protection, Scenario } from './demo-contract.js';
import type { Partner } from './partner.js';

/** A scenario with its implementation. See `scenarios/`. */
export interface Play extends Scenario {
  readonly protections: readonly PlayProtection[];
  play(run: Run, protection: string): Promise<Outcome>;
}

export interface PlayProtection extends Protection {
  readonly needsFencing?: boolean;
  /** Whether the strategy has a job with `catchUp` or `retries`. */
  readonly needsJobProgress?: boolean;
  /** Whether the strategy pauses an instance. */
  readonly pauses?: boolean;
}

export interface Outcome {
  readonly figures: Readonly<Record<string, number>>;
  readonly faults: number;
  readonly problems?: readonly string[];
}

/** The context in which a scenario runs. */
export interface Run {
  readonly cluster: Cluster;
  readonly db: Kysely<unknown>;
  /** Used only to inspect the locks of the instances. */
  readonly locks: LockService;
  readonly partner: Partner;
  readonly quick: boolean;
  readonly paced: boolean;
  readonly signal: AbortSignal;
  /** Reports what the scenario has done or observed. The harness itself reports what happens to the instances. */
  step(text: string): void;
  /** Reports changes to these locks and values during the run. */
  watch(subject: Watched): void;
  post(path: string, body: object, options?: Omit<RequestOptions, 'signal'>): Promise<FinalReply>;
}

export interface Watched {
  readonly locks: readonly string[];
  readonly data: () => Promise<Readonly<Record<string, number>>>;
  /** Returns the instances that are doing the locked work, if the scenario knows them. */
  readonly working?: () => readonly string[];
}
