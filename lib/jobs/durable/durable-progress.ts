import type { Backend } from '../../core/engine/backend/backend.js';
import type { LockEvents } from '../../core/engine/reporting/lock-events.js';
import { canonicalKey } from '../../core/keys/index.js';
import { optionError } from '../../core/options/index.js';
import { section } from '../../utils/pages.js';
import type { HeadStart } from '../claims/head-start.js';
import { subjectOf, type JobContext, type ScheduledRun } from '../claims/job-run.js';
import type { DurableJob } from '../claims/job-settings.js';
import type { Tick, Timetable } from '../timetable/tick.js';
import type { Control } from './control.js';
import { cursorOf, isBehind, isUnfinished, type Cursor } from './cursor.js';
import { JobStore, type Version } from './job-store.js';
import { oldestOf, ticksAfter } from './next-step.js';
import type { Place } from './stored-format.js';

export interface DurableContext extends JobContext {
  readonly headStart: HeadStart;
  /** The last finished cursor that this process has seen, by {@link durableId}. */
  readonly lastFinished: Map<string, Cursor>;
  /** Called with each control that is read outside the job's lock. */
  onControl(progress: DurableProgress<unknown>, control: Control | undefined): void;
}

export function durableId({ name }: Backend, jobKey: string): string {
  return JSON.stringify([name, canonicalKey(jobKey)]);
}

/** A call of a durable job by the scheduler, the start-up or `runJob()`. */
export interface DurableRequest<T> {
  readonly job: DurableJob;
  /** The tick that has fired, or `undefined` to run only the backlog. */
  readonly tick: Tick | undefined;
  readonly timetable: Timetable | undefined;
  /** Ticks after this time have requests of their own. */
  readonly horizon: number;
  /** When the ticks of a new job begin to count. Default: now. */
  readonly since?: number | undefined;
  /** Aborts when the job is to be left to the other instances. */
  readonly stop: AbortSignal;
  /** Whether the job's timer has been stopped since the request. */
  readonly isStopped: () => boolean;
  readonly call: (run: ScheduledRun) => T | Promise<T>;
}

/** The cursor of a durable job, with the schedule and the clock of one request. */
export class DurableProgress<T> {
  readonly job: DurableJob;
  readonly id: string;
  readonly place: Place<Cursor>;
  readonly stored: JobStore;

  constructor(
    readonly context: DurableContext,
    readonly backend: Backend,
    readonly request: DurableRequest<T>,
  ) {
    this.job = request.job;
    this.id = durableId(backend, this.job.key);
    this.place = cursorOf(this.job.key);
    this.stored = this.storedUntil(() => this.isStopping);
  }

  /**
   * Returns the cursor. Creates it if it is missing, and restores it if the store has gone back to an older version, as
   * Redis does after a failover. `since` moves back the start of a new job, for a tick that has just fired.
   */
  async read(stored: JobStore, since?: number): Promise<Version<Cursor>> {
    const { name, key, onOneInstance } = this.job;
    const { lastFinished, wallClock } = this.context;
    const { id } = this;
    let found = await stored.read(this.place);
    for (;;) {
      if (found === undefined) lastFinished.delete(id);
      const known = lastFinished.get(id);
      let repair: Cursor;
      if (found === undefined || (found.value.state === 'new' && found.value.tick > (since ?? Infinity))) {
        const tick = since ?? wallClock();
        repair = { tick, attempt: 0, state: 'new', instance: '', ...ticksAfter(tick, found?.value, this.request) };
      } else if (known !== undefined && isBehind(found.value, known)) repair = known;
      else break;
      found = (await stored.replace(this.place, found, repair)) ?? (await stored.read(this.place));
    }
    const { tick, state } = found.value;
    if (state === 'new') return found;
    if (tick <= Math.max(this.request.horizon, wallClock()) + onOneInstance.maxClockSkew + onOneInstance.maxDelay) {
      if (!isUnfinished(found.value)) lastFinished.set(id, found.value);
      return found;
    }
    throw optionError(
      name,
      `the job "${key}" has already run its tick of ${new Date(tick).toISOString()}, and runs no earlier one. ` +
        'Correct the clocks of all instances. If that time is still too far ahead, give the job a new key, which starts without its progress and its failed ticks: ' +
        `see ${section('Changing a key', 'guides/changing-a-running-system.md')}. In a test, fire ticks in order, or reset the store`,
    );
  }

  /** Makes one attempt to repair the cursor, and to record that a server has the job. */
  async refresh(): Promise<void> {
    const stored = this.storedUntil(() => true);
    const found = await this.read(stored);
    if (this.context.headStart.state() === 'listening' && !found.value.onServer && !isUnfinished(found.value))
      await stored.replace(this.place, found, { ...found.value, onServer: true });
  }

  get isStopping(): boolean {
    return this.request.stop.aborted;
  }

  get isHalted(): boolean {
    return this.isStopping || this.request.isStopped();
  }

  get window(): number {
    return this.request.timetable?.window ?? 0;
  }

  get oldest(): number {
    return oldestOf({ job: this.job, timetable: this.request.timetable, now: this.context.wallClock() });
  }

  storedUntil(givesUp: () => boolean): JobStore {
    return new JobStore(this.context, this.backend, this.job.key, givesUp);
  }

  emit<E extends 'jobDelayed' | 'jobFailed' | 'jobSkipped'>(
    name: E,
    details: Omit<LockEvents[E], 'key' | 'store' | 'template'>,
  ): void {
    const event = { ...subjectOf(this.job, this.backend), ...details } as LockEvents[E];
    this.context.runtime.engine.events.emit(name, event);
  }
}
