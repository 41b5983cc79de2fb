import { Injectable } from '@nestjs/common';
import { Cron, CronExpression } from '@nestjs/schedule';
import { OnOneInstance, WithoutOverlapping } from 'nestjs-distributed-lock';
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

  /** Takes longer than its period, so every other tick is skipped with a warning. */
  @Cron(CronExpression.EVERY_SECOND, { name: 'slow-import' })
  @OnOneInstance('slow-import')
  @WithoutOverlapping()
  async importSlowly(): Promise<void> {
    await this.runs.record('slow-import', () => setTimeout(1_300));
  }
}
