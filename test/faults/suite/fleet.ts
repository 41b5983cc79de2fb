import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { HistoryFile } from './history.js';
import type { StoreConfig } from './stores.js';
import type { Capabilities, Commands, WorkerConfig } from './suite.worker.js';

export interface Worker extends Capabilities {
  /** The slot and the generation, such as `p1.2` for the second process in slot 1. */
  readonly name: string;
  readonly process: WorkerProcess<Commands>;
  readonly startedAt: number;
}

/** The worker processes of a run: one for each store configuration. */
export class Fleet {
  readonly #slots = new Map<number, Worker>();
  readonly #generations: number[] = [];

  constructor(
    private readonly stores: readonly StoreConfig[],
    private readonly history: HistoryFile,
    private readonly config: Omit<WorkerConfig, 'name' | 'store' | 'history'>,
  ) {}

  get workers(): Worker[] {
    return [...this.#slots].sort(([a], [b]) => a - b).map(([, worker]) => worker);
  }

  /** Starts a process in each empty slot. */
  async fill(): Promise<void> {
    const empty = [...this.stores.keys()].filter((slot) => !this.#slots.has(slot));
    for (const result of await Promise.allSettled(empty.map((slot) => this.#start(slot)))) {
      if (result.status === 'rejected') throw result.reason;
    }
  }

  throwIfCrashed(): void {
    const crashed = this.workers.find(({ process }) => process.failure);
    if (crashed) throw new Error(`crash: ${crashed.name}: ${crashed.process.failure?.message}`);
  }

  async kill(worker: Worker): Promise<void> {
    for (const [slot, occupant] of this.#slots) if (occupant === worker) this.#slots.delete(slot);
    this.history.record({ type: 'killed', worker: worker.name, at: this.history.now() });
    await worker.process.kill();
  }

  async stop(): Promise<void> {
    await Promise.all(this.workers.map((worker) => this.kill(worker)));
  }

  async #start(slot: number): Promise<void> {
    const generation = (this.#generations[slot] = (this.#generations[slot] ?? 0) + 1);
    const name = `p${slot}.${generation}`;
    const { path, origin } = this.history;
    const seed = this.config.seed + generation * this.stores.length + slot;
    const config: WorkerConfig = { ...this.config, name, seed, store: this.stores[slot]!, history: { path, origin } };
    const process = await WorkerProcess.launch<Commands>('test/faults/suite/suite.worker.ts', config);
    const startedAt = this.history.now();
    this.history.record({ type: 'started', worker: name, at: startedAt });
    this.#slots.set(slot, { name, process, startedAt, ...(await process.remote.start()) });
  }
}
