import type { Kysely } from 'kysely';
import type { LockService } from 'nestjs-distributed-lock';
import type { Answer } from './client.js';
import type { Cluster } from './cluster.js';
import type { Protection, Scenario } from './demo.contract.js';
import type { Partner } from './partner.js';

/** A scenario as it is written: see `scenarios/`. */
export interface Play extends Scenario {
  readonly protections: readonly PlayProtection[];
  play(run: Run, protection: string): Promise<Outcome>;
}

export interface PlayProtection extends Protection {
  readonly needsFencing?: boolean;
}

export interface Outcome {
  readonly figures: Readonly<Record<string, number>>;
  readonly faults: number;
  readonly problems?: readonly string[];
}

/** What a scenario works with. */
export interface Run {
  readonly cluster: Cluster;
  readonly db: Kysely<unknown>;
  /** Sees the locks of all instances, and takes none. */
  readonly locks: LockService;
  readonly partner: Partner;
  readonly quick: boolean;
  readonly signal: AbortSignal;
  /** Says what happens now. */
  step(text: string): void;
  /** Has these locks and figures reported while the run goes on. */
  watch(subject: Watched): void;
  /** @param patience how long to wait for an answer before the same request is sent again, in ms */
  post(path: string, body: object, patience?: number): Promise<Answer>;
}

export interface Watched {
  readonly locks: readonly string[];
  readonly data: () => Promise<Readonly<Record<string, number>>>;
}
