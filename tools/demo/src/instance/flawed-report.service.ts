import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-distributed-lock';
import { setTimeout } from 'node:timers/promises';
import { InvoiceRepository } from '../../../../sample-app/src/cluster-cron/invoice.repository.js';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';

@Injectable()
export class FlawedReportService {
  constructor(
    private readonly locks: LockService,
    private readonly runs: JobRunRepository,
    private readonly invoices: InvoiceRepository,
  ) {}

  /** Sends the report from every instance. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'plain' })
  async sendEverywhere(): Promise<void> {
    await this.runs.record('plain', () => setTimeout(20));
  }

  /** Takes longer than its period, so every other tick is skipped with a warning. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'slow-import' })
  @OnOneInstance('slow-import')
  @WithoutOverlapping()
  async importSlowly(): Promise<void> {
    await this.runs.record('slow-import', () => setTimeout(1_300));
  }

  /** Starts each tick at most once, and only while an instance is up. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'plain-billing' })
  @OnOneInstance('plain-billing')
  async billAtMostOnce(): Promise<void> {
    const { scheduledAt } = this.locks.currentTick()!;
    await this.runs.record('plain-billing', () => this.invoices.addOnce(scheduledAt));
  }
}
