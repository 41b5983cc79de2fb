import { WorkerProcess } from './worker-process.js';

export interface DuplicatesWorkerConfig {
  readonly redis: string;
}

/** A process that calls many times with the same key, seen from the test that started it. */
export class DuplicatesWorker extends WorkerProcess {
  static async start(config: DuplicatesWorkerConfig): Promise<DuplicatesWorker> {
    const worker = new DuplicatesWorker(this.spawn('duplicates-worker.ts', config));
    await worker.ready();
    return worker;
  }

  /** Returns the result of each call. A run takes `duration` ms, and has a unique result. */
  callAtOnce(key: string, calls: number, duration: number): Promise<string[]> {
    return this.call('callAtOnce', key, calls, duration);
  }
}
