import type { SchedulerRegistry } from '@nestjs/schedule';
import { AsyncLocalStorage } from 'node:async_hooks';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { JobSchedule, TickReport } from '../harness/cluster.js';

const firedAt = new AsyncLocalStorage<number>();

function report(type: TickReport['type'], job: string): void {
  // The callback ignores the error of a channel that the harness has closed.
  process.send?.({ type, job, firedAt: firedAt.getStore() ?? Date.now() }, () => undefined);
}

/** Tells the harness when a cron timer fires. It does not ask the library, whose behaviour the harness verifies. */
export function reportTimers(registry: SchedulerRegistry): void {
  for (const [name, job] of registry.getCronJobs()) {
    const fire = job.fireOnTick.bind(job);
    job.fireOnTick = () =>
      firedAt.run(Number(job.lastDate()), () => {
        report('timer', name);
        return fire();
      });
  }
}

/** Stops all cron jobs, and from then on runs only the one that the harness names. */
export function controlJobs(registry: SchedulerRegistry): void {
  const apply = ({ job }: JobSchedule): void => {
    for (const [name, cronJob] of registry.getCronJobs()) {
      if (name === job) cronJob.start();
      else void cronJob.stop();
    }
  };
  apply({});
  process.on('message', apply);
}

/** Tells the harness which timer each run belongs to, however late the run starts. */
export class TickReportingRepository extends JobRunRepository {
  override record(job: string, work: () => Promise<void>): Promise<void> {
    return super.record(job, () => {
      report('run', job);
      return work();
    });
  }
}
