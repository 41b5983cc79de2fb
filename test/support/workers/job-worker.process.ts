import type { StoreLocation } from './fault-worker.config.js';
import { WorkerProcess } from './worker-process.js';

export interface JobWorkerConfig {
  readonly location: StoreLocation;
  /** The file to which all workers append one {@link JobCall} per line. */
  readonly log: string;
  /** The error of the worker's wall clock, in ms. */
  readonly skew: number;
}

export interface JobCall {
  readonly pid: number;
  readonly tick: number;
  /** `ran`, or the reason for skipping. */
  readonly outcome: string;
}

/** A process that schedules a job every second. */
export class JobWorker extends WorkerProcess {
  static async start(config: JobWorkerConfig): Promise<JobWorker> {
    const worker = new JobWorker(this.spawn('job-worker.ts', config));
    await worker.ready();
    return worker;
  }

  async killBetweenRuns(): Promise<void> {
    await this.call('stopSchedule');
    await this.kill();
  }
}
