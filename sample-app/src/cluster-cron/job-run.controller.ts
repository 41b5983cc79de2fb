import { Controller, Get, Param } from '@nestjs/common';
import { JobRunRepository, type JobRun } from './job-run.repository.js';

@Controller('jobs/:job/runs')
export class JobRunController {
  constructor(private readonly runs: JobRunRepository) {}

  @Get()
  latest(@Param('job') job: string): Promise<JobRun[]> {
    return this.runs.latest(job);
  }
}
