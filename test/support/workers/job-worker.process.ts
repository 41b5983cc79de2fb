import { WorkerProcess } from './worker-process.js';

export interface JobWorkerConfig {
  readonly redis: string;
}

/** One run of the job, as all processes write it to the same list in Redis. */
export interface JobRun {
  /** The second for which it ran. */
  readonly tick: number;
  readonly pid: number;
  /** When it began, by the host's clock. */
  readonly at: number;
}

export const JOB_RUNS = 'job-runs';
/** ms */
export const JOB_TTL = 3_000;

/** A process with the job, seen from the test that started it. */
export class JobWorker extends WorkerProcess {
  static async start(config: JobWorkerConfig): Promise<JobWorker> {
    const worker = new JobWorker(this.spawn('job-worker.ts', config));
    await worker.ready();
    return worker;
  }
}
