import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-distributed-lock';
import { setTimeout } from 'node:timers/promises';
import { JobRunRepository } from './job-run.repository.js';

/** Two scheduled jobs. Timers simulate their work. */
@Injectable()
export class ReportService {
  constructor(private readonly runs: JobRunRepository) {}

  /** Runs once per tick, on the first instance that claims it. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'report' })
  @OnOneInstance('report')
  async sendReport(): Promise<void> {
    await this.runs.record('report', () => setTimeout(20));
  }

  /** Runs on any instance, one run at a time. Ticks during a run are skipped. */
  @Cron(CronExpression.EVERY_SECOND)
  @WithoutOverlapping('import')
  async importOrders(): Promise<void> {
    await this.runs.record('import', () => setTimeout(1_300));
  }
}
