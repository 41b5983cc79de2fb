import { Job } from '../../core/jobs/job.js';
import { isScheduled } from '../jobs/schedule-internals.js';
import { tickOwner } from '../jobs/scheduler.js';
import type { DecoratedClass, Registration } from './decorated-classes.js';

/** A job on one instance of its class. */
export interface JobInstance extends Registration {
  /** The name of the method. */
  readonly name: string;
  readonly method: object;
  /** `Class.method`, with the class that is provided. */
  readonly label: string;
  readonly job: Job;
  /** Whether the job would claim the ticks of the method. */
  readonly hasClaims: boolean;
  /** Whether the method has a schedule, whose ticks belong to this job. */
  readonly hasTicks: boolean;
}

export function jobInstancesOf({ type, registrations, methods }: DecoratedClass): JobInstance[] {
  const found: JobInstance[] = [];
  for (const { name, method, jobs } of methods) {
    const owner = tickOwner(jobs);
    const label = `${type.name}.${name}`;
    for (const job of jobs) {
      // Any other job matters only for its lock, which a `super` call takes.
      if (job !== owner && job.withoutOverlapping === undefined) continue;
      const hasClaims = job === owner && job.onOneInstance !== undefined;
      const hasTicks = job === owner && isScheduled(method);
      for (const registration of registrations)
        found.push({ ...registration, name, method, label, job, hasClaims, hasTicks });
    }
  }
  return found;
}
