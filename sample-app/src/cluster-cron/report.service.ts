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

  /** Also runs once per tick. While a slow run is in progress, further ticks are skipped with a warning. */
  @Cron(CronExpression.EVERY_10_SECONDS, { name: 'import' })
  @OnOneInstance('import')
  @WithoutOverlapping()
  async importOrders(): Promise<void> {
    await this.runs.record('import', () => setTimeout(500));
  }
}
