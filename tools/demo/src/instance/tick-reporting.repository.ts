import { Inject } from '@nestjs/common';
import type { SchedulerRegistry } from '@nestjs/schedule';
import { LockService } from 'nestjs-distributed-lock';
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import type { JobSchedule, TickReport } from '../harness/cluster.js';

const firedAt = new AsyncLocalStorage<number>();
let schedule: JobSchedule = {};

function report(type: TickReport['type'], job: string, scheduledAt?: number): void {
  // The callback ignores the error of a channel that the harness has closed.
  process.send?.({ type, job, firedAt: firedAt.getStore() ?? Date.now(), scheduledAt }, () => undefined);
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

/** Runs only the cron job that the harness names. Call it before the start-up, in which a durable job catches up. */
export function controlJobs(registry: SchedulerRegistry): void {
  const add = registry.addCronJob.bind(registry);
  registry.addCronJob = (name, cronJob) => {
    add(name, cronJob);
    void cronJob.stop();
  };
  process.on('message', (message: JobSchedule) => {
    schedule = message;
    for (const [name, cronJob] of registry.getCronJobs()) {
      if (name === schedule.job) cronJob.start();
      else void cronJob.stop();
    }
  });
}

/** Tells the harness which timer each run belongs to, however late the run starts. */
export class TickReportingRepository extends JobRunRepository {
  @Inject(LockService) private readonly locks!: LockService;

  override async record(job: string, work: () => Promise<void>): Promise<void> {
    const { scheduledAt } = this.locks.currentTick() ?? {};
    await super.record(job, async () => {
      report('run', job, scheduledAt);
      await work();
      if (!schedule.stalls) return;
      report('stalled', job, scheduledAt);
      await once(process, 'message');
    });
    report('completed', job, scheduledAt);
  }
}
