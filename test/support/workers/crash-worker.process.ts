import { WorkerProcess } from './worker-process.js';

/** When the process dies. */
export type Moment = 'before the body' | 'during the body' | 'before the record' | 'before the answer';

/** A process that dies while it handles a call, seen from the test that started it. */
export class CrashWorker extends WorkerProcess {
  static async start(postgres: string): Promise<CrashWorker> {
    const worker = new CrashWorker(this.spawn('crash-worker.ts', postgres));
    await worker.ready();
    return worker;
  }

  /** Resolves when it is dead. */
  async dieAt(moment: Moment, by: 'transaction' | 'decorator', key: string): Promise<void> {
    await this.call('handle', moment, by, key).then(
      () => Promise.reject(new Error(`it has not died ${moment}`)),
      () => this.kill(),
    );
  }
}
