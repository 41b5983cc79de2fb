import { WorkerProcess } from './worker-process.js';

export interface DuplicatesWorkerConfig {
  readonly redis: string;
}

/** What a worker's calls with one key came to. Times are those of the host's clock, in ms. */
export interface Duplicates {
  /** When the bodies that ran here have ended. */
  readonly ended: readonly number[];
  readonly lastAnswerAt: number;
}

/** A process that calls many times with the same key, seen from the test that started it. */
export class DuplicatesWorker extends WorkerProcess {
  static async start(config: DuplicatesWorkerConfig): Promise<DuplicatesWorker> {
    const worker = new DuplicatesWorker(this.spawn('duplicates-worker.ts', config));
    await worker.ready();
    return worker;
  }

  /** @param duration ms that a body takes */
  callAtOnce(key: string, calls: number, duration: number): Promise<Duplicates> {
    return this.call('callAtOnce', key, calls, duration);
  }
}
