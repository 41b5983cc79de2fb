import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { LockEvents } from '../core/engine/reporting/lock-events.js';
import type { Job } from '../core/jobs/job.js';
import { LockService } from '../lock.service.js';
import { JobRegistry } from '../nest/discovery/jobs.module.js';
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

interface JobState {
  readonly key: string;
  /** The decorated method, or `undefined` for a job of `runJob()`. */
  readonly job?: Job;
  readonly lastTick: LastTick | undefined;
  readonly nextTick?: number | undefined;
}

/**
 * Remembers the last tick of each job. Every instance that schedules a job learns who has claimed its tick, so this
 * needs no request to the store, and outlasts the claim.
 */
@Injectable()
export class JobHistory implements OnModuleInit {
  /** Whether jobs of `runJob()` were left out. */
  isTruncated = false;
  private readonly lastTicks = new Map<string, LastTick>();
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
        jobs.set(each.key, { ...each, lastTick: this.lastTicks.get(each.key) });
    }
    for (const [key, lastTick] of this.lastTicks) if (!jobs.has(key)) jobs.set(key, { key, lastTick });
    return [...jobs.values()];
  }

  private record(
    { key, scheduledAt: time }: LockEvents['jobStarted'],
    instance: string | null,
    overlapped: boolean,
  ): void {
    const last = this.lastTicks.get(key);
    if (time === undefined || time < (last?.time ?? -Infinity)) return;
    if (last === undefined && !this.registry.has(key)) {
      this.isTruncated = this.undeclared === MAX_UNDECLARED_JOBS;
      if (this.isTruncated) return;
      this.undeclared += 1;
    }
    this.lastTicks.set(key, { time, instance, overlapped });
  }
}
