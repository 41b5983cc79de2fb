import type { Lock, LockEvents } from '../../../../lib/index.js';
import { claimKey } from '../../../../lib/jobs/claims/claim.js';
import { cursorKey, decodeCursor, type Cursor } from '../../../../lib/jobs/durable/cursor.js';
import { tickAt } from '../../../../lib/jobs/timetable/tick.js';
import type { Process } from '../../model/process.js';
import type { Grant } from '../../model/store-server.js';
import type { World } from '../../model/world.js';
import type { Plan } from './plan.js';

export const JOB_KEY = 'job';

interface TickEvent {
  readonly tick: number;
  readonly process: Process;
  readonly isPlain: boolean;
}

export interface Run extends TickEvent {
  readonly name: string;
  readonly attempt: number;
  readonly at: number;
  readonly lock: Lock | undefined;
  readonly hadLock: boolean;
  /** The runs that were in progress with a held lock when this one started. */
  readonly beside: readonly Run[];
  outcome?: 'succeeded' | 'threw' | 'crashed';
}

export interface Report extends TickEvent {
  /** `failed`: no retry is left. `unavailable`: the call has rejected. */
  readonly kind: LockEvents['jobSkipped']['reason'] | 'failed' | 'unavailable';
  readonly wallClock: number;
}

/** What the processes and the store have seen of the job. */
export class History {
  readonly fired: TickEvent[] = [];
  readonly runs: Run[] = [];
  readonly reports: Report[] = [];
  /** The processes that have lost a lock. */
  readonly losers = new Set<Process>();
  readonly #plainProcesses = new Set<string>();

  constructor(
    readonly plan: Plan,
    readonly world: World,
  ) {}

  get durableRuns(): Run[] {
    return this.runs.filter(({ isPlain }) => !isPlain);
  }

  /** Every version of the cursor, in the order of the writes. */
  get cursors(): (Cursor & Pick<Grant, 'grantedAt' | 'expiresAt'>)[] {
    return this.world.server.grants
      .filter(({ key }) => key === cursorKey(JOB_KEY))
      .map(({ label, grantedAt, expiresAt }) => ({ ...decodeCursor(label)!, grantedAt, expiresAt }));
  }

  /** Returns the claims of a tick that name a plain process. */
  plainClaimsOf(tick: number): Grant[] {
    const key = claimKey(JOB_KEY, tickAt(tick));
    return this.world.server.grants.filter((grant) => grant.key === key && this.#plainProcesses.has(grant.label));
  }

  watch(process: Process, isPlain: boolean): void {
    if (isPlain) this.#plainProcesses.add(process.host.name);
    process.locks.on('lost', () => this.losers.add(process));
    process.locks.on('jobSkipped', ({ scheduledAt, reason }) => this.report(process, isPlain, scheduledAt, reason));
    process.locks.on('jobFailed', ({ scheduledAt, willRetry }) => {
      if (!willRetry) this.report(process, isPlain, scheduledAt, 'failed');
    });
  }

  report(process: Process, isPlain: boolean, tick: number | undefined, kind: Report['kind']): void {
    if (process.host.crashed || tick === undefined) return;
    process.host.log(`reports ${tick} as ${kind}`);
    this.reports.push({ tick, process, isPlain, kind, wallClock: process.wallClock() });
  }
}
