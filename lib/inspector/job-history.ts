import { Inject, Injectable } from '@nestjs/common';
import type { LockEvents } from '../core/engine/reporting/lock-events.js';
import { canonicalKey } from '../core/keys/index.js';
import type { JobSettings } from '../jobs/claims/job-settings.js';
import { errorText } from '../jobs/durable/control.js';
import { JobRunner } from '../jobs/job-runner.js';
import { JobRegistry, type ListedJob } from '../jobs/nest/job-registry.js';
import { LockService } from '../lock.service.js';

/** Bounds memory if jobs are named after data. */
const MAX_UNDECLARED_JOBS = 100;

export interface LastTick {
  /** In ms since the epoch. */
  readonly time: number;
  /**
   * `due`: it has not started here, and nothing else is known. `claimed`: `instance` has won it, but need not have run
   * it. `overlap`: it was skipped during a run on `instance`. The others describe a run on this instance.
   */
  readonly outcome: 'due' | 'claimed' | 'overlap' | 'started' | 'succeeded' | 'failed';
  readonly instance: string | null;
}

/** What this instance knows without the store. Only a decorated method has a `job`. */
export interface KnownJob extends Partial<ListedJob> {
  readonly key: string;
  readonly store: string;
  options?: Pick<JobSettings, 'durable' | 'onOneInstance' | 'withoutOverlapping'>;
  lastTick?: LastTick;
  lastFailure?: { readonly time: number; readonly error: string | undefined };
}

export const jobId = ({ key, store }: Pick<KnownJob, 'key' | 'store'>): string => `${store}\n${canonicalKey(key)}`;

/** Remembers the last tick and the last failure of each job, as this instance has seen them. */
@Injectable()
export class JobHistory {
  isTruncated = false;
  private readonly seen = new Map<string, KnownJob>();
  private undeclared = 0;

  /** Subscribes at once, because the `onModuleInit()` of another module can call `runJob()`. */
  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(JobRegistry) private readonly registry: JobRegistry,
  ) {
    JobRunner.of(locks.runtime).tickListeners.add((options, store, scheduledAt) => {
      const job = this.record({ key: options.key, store, scheduledAt }, 'due', [undefined]);
      if (job) job.options = options;
    });
    locks.on('jobSkipped', ({ reason, holder = null, ...event }) => {
      if (reason === 'claimed' || reason === 'overlap') this.record(event, reason, [undefined, 'due'], holder);
    });
    locks.on('jobStarted', (event) => this.record(event, 'started'));
    locks.on('jobFinished', (event) => this.record(event, 'succeeded', ['started']));
    locks.on('jobFailed', (event) => {
      const job = this.record(event, 'failed', ['started']);
      if (job) job.lastFailure = { time: locks.runtime.wallClock(), error: errorText(event.error) };
    });
  }

  list(): KnownJob[] {
    const jobs = new Map<string, KnownJob>();
    for (const each of this.registry.list()) {
      const job = { ...each, store: each.job.store ?? this.locks.runtime.defaults.store, options: each.job };
      const id = jobId(job);
      // Methods that share a key are shown as the one whose tick is next.
      const other = jobs.get(id);
      if (other === undefined || (each.nextTick ?? Infinity) < (other.nextTick ?? Infinity))
        jobs.set(id, { ...this.seen.get(id), ...job });
    }
    for (const [id, job] of this.seen) jobs.getOrInsert(id, { ...job });
    return [...jobs.values()];
  }

  /** @param follows the outcomes of the same tick that this one replaces, with `undefined` for none. Default: all */
  private record(
    { key, store, scheduledAt: time }: Omit<LockEvents['jobStarted'], 'template'>,
    outcome: LastTick['outcome'],
    follows?: readonly (LastTick['outcome'] | undefined)[],
    instance: string | null = this.locks.instance,
  ): KnownJob | undefined {
    const id = jobId({ key, store });
    if (!this.seen.has(id) && !this.registry.has(key)) {
      this.isTruncated = this.undeclared === MAX_UNDECLARED_JOBS;
      if (this.isTruncated) return undefined;
      this.undeclared += 1;
    }
    const job = this.seen.getOrInsert(id, { key, store });
    const last = job.lastTick;
    if (time === undefined || (last && time < last.time)) return job;
    const previous = last?.time === time ? last.outcome : undefined;
    if (follows?.includes(previous) ?? true) job.lastTick = { time, outcome, instance };
    return job;
  }
}
