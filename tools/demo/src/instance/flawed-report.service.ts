import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { setTimeout } from 'node:timers/promises';
import { JobRunRepository } from '../../../../sample-app/src/cluster-cron/job-run.repository.js';

@Injectable()
export class FlawedReportService {
  constructor(private readonly runs: JobRunRepository) {}

  /** Sends the report from every instance. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'plain' })
  async sendEverywhere(): Promise<void> {
    await this.runs.record('plain', () => setTimeout(20));
  }
}
