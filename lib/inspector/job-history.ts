import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { LockEvents } from '../core/engine/reporting/lock-events.js';
import { JobRegistry, type ListedJob } from '../jobs/nest/job-registry.js';
import { LockService } from '../lock.service.js';
import { RunOnce } from '../nest/run-once.js';

/** Bounds the memory of an application that names jobs after its data. */
const MAX_UNDECLARED_JOBS = 100;

export interface LastTick {
  /** The scheduled time, in milliseconds since the epoch. */
  readonly time: number;
  /**
   * The instance that claimed the tick or, if it `overlapped`, the one that was still running. `null` if the store does
   * not record it.
   */
  readonly instance: string | null;
  /** Whether the tick was skipped because an earlier run was in progress. */
  readonly overlapped: boolean;
}

/** A job of `runJob()` has none of the members of a decorated method. */
export interface JobState extends Partial<ListedJob> {
  readonly key: string;
  readonly store: string | undefined;
  readonly lastTick: LastTick | undefined;
}

/**
 * Remembers the last tick of each job. Every instance that schedules a job learns who has claimed its tick, so this
 * needs no request to the store, and outlasts the claim.
 */
@Injectable()
export class JobHistory implements OnModuleInit {
  /** Whether jobs of `runJob()` were left out. */
  isTruncated = false;
  private readonly lastTicks = new Map<string, { readonly store: string; readonly lastTick: LastTick }>();
  private undeclared = 0;

  constructor(
    @Inject(LockService) private readonly locks: LockService,
    @Inject(JobRegistry) private readonly registry: JobRegistry,
  ) {}

  @RunOnce()
  onModuleInit(): void {
    this.locks.on('jobStarted', (event) => this.record(event, this.locks.instance, false));
    this.locks.on('jobSkipped', ({ reason, holder = null, ...event }) => {
      if (reason === 'claimed' || reason === 'overlap') this.record(event, holder, reason === 'overlap');
    });
  }

  /** Returns each job once, starting with the decorated methods. */
  list(): JobState[] {
    const jobs = new Map<string, JobState>();
    for (const each of this.registry.list()) {
      // Methods that share a key are shown as the one whose tick is next.
      const other = jobs.get(each.key);
      if (other === undefined || (each.nextTick ?? Infinity) < (other.nextTick ?? Infinity))
        jobs.set(each.key, { ...each, store: each.job.store, lastTick: this.lastTicks.get(each.key)?.lastTick });
    }
    for (const [key, seen] of this.lastTicks) if (!jobs.has(key)) jobs.set(key, { key, ...seen });
    return [...jobs.values()];
  }

  private record(
    { key, store, scheduledAt: time }: LockEvents['jobStarted'],
    instance: string | null,
    overlapped: boolean,
  ): void {
    const last = this.lastTicks.get(key)?.lastTick;
    if (time === undefined || time < (last?.time ?? -Infinity)) return;
    if (last === undefined && !this.registry.has(key)) {
      this.isTruncated = this.undeclared === MAX_UNDECLARED_JOBS;
      if (this.isTruncated) return;
      this.undeclared += 1;
    }
    this.lastTicks.set(key, { store, lastTick: { time, instance, overlapped } });
  }
}
