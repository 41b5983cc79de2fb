import { Injectable } from '@nestjs/common';
import { ConfigService } from '@nestjs/config';
import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { Database } from '../database/database.js';
import type { Environment } from '../environment.js';

/** One run of a job. Times are milliseconds since the epoch. */
export interface JobRun {
  readonly instance: string;
  readonly started: number;
  /** `null` while the run is in progress, or if it never completed. */
  readonly ended: number | null;
}

@Injectable()
export class JobRunRepository {
  constructor(
    private readonly db: Database,
    private readonly config: ConfigService<Environment, true>,
  ) {}

  async latest(job: string): Promise<JobRun[]> {
    const { rows } = await sql<JobRun>`SELECT instance, started, ended FROM job_run
      WHERE job = ${job} ORDER BY started DESC LIMIT 5`.execute(this.db);
    return rows;
  }

  /** Runs `work` and adds it to the history of `job`. */
  async record(job: string, work: () => Promise<unknown>): Promise<void> {
    const id = randomUUID();
    await sql`INSERT INTO job_run (id, job, instance, started)
      VALUES (${id}, ${job}, ${this.config.get('INSTANCE', { infer: true })}, ${Date.now()})`.execute(this.db);
    await work();
    await sql`UPDATE job_run SET ended = ${Date.now()} WHERE id = ${id}`.execute(this.db);
  }
}
