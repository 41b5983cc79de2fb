import type { JobStatus, Lock, LockEvents } from '../../../../lib/index.js';
import { claimKey } from '../../../../lib/jobs/claims/claim.js';
import { failureOf, MAX_FAILURES, type Failure } from '../../../../lib/jobs/durable/control.js';
import { cursorKey, decodeCursor, type Cursor } from '../../../../lib/jobs/durable/cursor.js';
import { tickAt } from '../../../../lib/jobs/timetable/tick.js';
import type { Process } from '../../model/process.js';
import type { Grant } from '../../model/store-server.js';
import type { World } from '../../model/world.js';
import type { Plan, PlannedOperation } from './plan.js';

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
  readonly operations: { kind: PlannedOperation['kind']; sentAt: number; confirmedAt: number }[] = [];
  finalStatus: JobStatus | undefined;
  /** The processes that have lost a lock. */
  readonly losers = new Set<Process>();
  readonly #plainProcesses = new Set<string>();

  constructor(
    readonly plan: Plan,
    readonly world: World,
  ) {}

  /** The runs that the cursor has granted. */
  get durableRuns(): Run[] {
    const { reruns } = this;
    return this.runs.filter((run) => !run.isPlain && !reruns.includes(run));
  }

  get reruns(): Run[] {
    const started = this.failures.filter(({ rerun }) => rerun === 'running');
    return this.runs.filter(
      (run) => !run.isPlain && started.some(({ tick, attempt }) => tick === run.tick && attempt === run.attempt),
    );
  }

  /** Every version of every listed tick. */
  get failures(): Failure[] {
    const keys = new Set(Array.from({ length: MAX_FAILURES }, (_, slot) => failureOf(JOB_KEY, slot).key));
    const { decode } = failureOf(JOB_KEY, 0);
    return this.world.server.grants.filter(({ key }) => keys.has(key)).map(({ label }) => decode(label)!);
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
