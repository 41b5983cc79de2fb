import type { DecoratedClass, Registration } from '../../nest/discovery/decorated-classes.js';
import { Job } from './job.js';
import { isScheduled } from './schedule-internals.js';
import { tickOwner } from './scheduler.js';

/** A job on one instance of its class. */
export interface JobInstance extends Registration {
  readonly name: string;
  readonly method: object;
  readonly label: string;
  readonly job: Job;
  readonly hasClaims: boolean;
  readonly hasTicks: boolean;
}

export function jobInstancesOf({ type, registrations, methods }: DecoratedClass): JobInstance[] {
  const found: JobInstance[] = [];
  for (const { name, method } of methods) {
    const jobs = Job.allOf(type.prototype, name);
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
