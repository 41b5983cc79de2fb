import { AsyncContext } from '../../../utils/async-context.js';
import type { Activity } from './grace-period.js';

/** Work that holds no lock, but that the shutdown waits for. */
export class Tasks {
  readonly running = new Set<Activity>();
  readonly #current = new AsyncContext<Activity>();

  get includesCaller(): boolean {
    const task = this.#current.get();
    return task !== undefined && this.running.has(task);
  }

  async run<T>(description: string, work: (isInterrupted: () => boolean) => Promise<T>): Promise<T> {
    let isInterrupted = false;
    const task: Activity = { call: {}, description, interrupt: () => void (isInterrupted = true) };
    this.running.add(task);
    try {
      return await this.#current.run(task, () => work(() => isInterrupted));
    } finally {
      this.running.delete(task);
    }
  }
}
