import { WorkerProcess } from './worker-process.js';

export interface DeliveryWorkerConfig {
  readonly postgres: string;
  readonly redis: string;
}

/** What a delivery was answered. */
export interface Answer {
  readonly callback: string;
  readonly by: 'transaction' | 'decorator';
  readonly answer: string;
}

/** A process that gets the callbacks of a payment service, seen from the test that started it. */
export class DeliveryWorker extends WorkerProcess {
  static async start(config: DeliveryWorkerConfig): Promise<DeliveryWorker> {
    const worker = new DeliveryWorker(this.spawn('delivery-worker.ts', config));
    await worker.ready();
    return worker;
  }

  /** Rejects when it was not answered: the service then delivers it again. */
  deliver(callback: string, by: Answer['by']): Promise<string> {
    return this.call('deliver', callback, by);
  }
}
