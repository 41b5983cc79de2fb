import { Inject } from '@nestjs/common';
import type { SchedulerRegistry } from '@nestjs/schedule';
import { sql } from 'kysely';
import { LockService } from 'nestjs-distributed-lock';
import { AsyncLocalStorage } from 'node:async_hooks';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { InvoiceRepository } from '../../../../sample-app/src/cluster-cron/invoice.repository.js';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';
import { Database } from '../../../../sample-app/src/database/database.js';
import type { JobSchedule, TickReport } from '../harness/cluster.js';
import { tickOf } from '../scenarios/tick-count.js';
import { tellHarness } from './tell-harness.js';

/** The job and the tick that the current call belongs to. */
const current = new AsyncLocalStorage<Pick<TickReport, 'job' | 'tick'>>();
let schedule: JobSchedule = {};

function report(type: TickReport['type']): void {
  tellHarness({ type, ...current.getStore()! });
}

/** Tells the harness when a cron timer fires, without asking the library under test, and when a tick is skipped. */
export function reportTimers(registry: SchedulerRegistry, locks: LockService): void {
  for (const [name, job] of registry.getCronJobs()) {
    const fire = job.fireOnTick.bind(job);
    job.fireOnTick = () =>
      current.run({ job: name, tick: tickOf(Number(job.lastDate())) }, () => {
        report('timer');
        return fire();
      });
  }
  locks.on('jobSkipped', ({ key, scheduledAt, reason }) => {
    tellHarness({ type: reason === 'overlap' ? 'overlap' : 'declined', job: key, tick: scheduledAt! });
  });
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

/** Stores the tick with each run. A report to the harness could be cut off from the row by a kill. */
export class TickReportingRepository extends JobRunRepository {
  @Inject(LockService) private readonly locks!: LockService;
  @Inject(Database) private readonly database!: Database;

  override async record(job: string, work: () => Promise<unknown>): Promise<void> {
    const id = randomUUID();
    const tick = this.locks.currentTick()?.scheduledAt ?? current.getStore()?.tick ?? tickOf(Date.now());
    await sql`INSERT INTO job_run (id, job, instance, started, tick)
      VALUES (${id}, ${job}, ${process.env['INSTANCE']}, ${Date.now()}, ${tick})`.execute(this.database);
    await current.run({ job, tick }, async () => {
      await work();
      if (!schedule.stalls) return;
      report('stalled');
      await once(process, 'message');
    });
    await sql`UPDATE job_run SET ended = ${Date.now()} WHERE id = ${id}`.execute(this.database);
  }
}

/** Tells the harness of each run that finds its invoice. */
export class ReportingInvoiceRepository extends InvoiceRepository {
  override async addOnce(periodEnd: number): Promise<boolean> {
    const isAdded = await super.addOnce(periodEnd);
    if (!isAdded) report('deduplicated');
    return isAdded;
  }
}
