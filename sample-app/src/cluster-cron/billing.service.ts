import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { LockService, OnOneInstance } from 'nestjs-distributed-lock';
import { InvoiceRepository } from './invoice.repository.js';
import { JobRunRepository } from './job-run.repository.js';

/** A durable job. It bills every second, as a real application might every night. */
@Injectable()
export class BillingService {
  constructor(
    private readonly locks: LockService,
    private readonly runs: JobRunRepository,
    private readonly invoices: InvoiceRepository,
  ) {}

  /** Also runs the ticks of a downtime, and repeats a run that has failed or was killed. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'billing' })
  @OnOneInstance({ key: 'billing', catchUp: '1m', retries: 3, retryDelay: '200ms' })
  async bill(): Promise<void> {
    // A retry has the same scheduledAt, so it adds no second invoice.
    const { scheduledAt } = this.locks.currentTick()!;
    await this.runs.record('billing', () => this.invoices.addOnce(scheduledAt));
  }
}
