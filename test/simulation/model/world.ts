import { affectsAll, type Environment, type Fault } from '../environment.js';
import { Host } from './host.js';
import { Process } from './process.js';
import { StoreServer } from './store-server.js';
import type { Timeline } from './timeline.js';

/** The processes and the store of one run. */
export class World {
  readonly server: StoreServer;
  readonly processes: readonly Process[];
  /** The tasks that have not finished. */
  readonly tasks = new Set<{ readonly name: string }>();

  constructor(
    readonly timeline: Timeline,
    readonly environment: Environment,
  ) {
    this.server = new StoreServer(timeline);
    this.processes = Array.from({ length: environment.processes }, (_, index) => {
      const faults = environment.faults.filter(
        (fault) => affectsAll(fault) || fault.process % environment.processes === index,
      );
      return new Process(new Host(`p${index}`, timeline, environment, faults), this.server, environment);
    });
    for (const fault of environment.faults) this.spawn(fault.kind, () => this.#inject(fault));
  }

  /** Returns a process for any index, so that a workload fits every number of processes. */
  process(index: number): Process {
    return this.processes[index % this.processes.length] as Process;
  }

  /** Starts a task that the run waits for. The run fails if the task rejects or never finishes. */
  spawn(name: string, run: () => Promise<unknown>): void {
    const task = { name };
    this.tasks.add(task);
    void run().finally(() => this.tasks.delete(task));
  }

  sleep(duration: number): Promise<void> {
    return new Promise((resolve) => this.timeline.after(duration, resolve));
  }

  async #inject(fault: Fault): Promise<void> {
    const { kind, at, duration } = fault;
    const process = this.process(fault.process);
    await (kind === 'shutdown' ? process.host.sleep(at) : this.sleep(at));
    const actor = affectsAll(fault) ? 'all' : process.host.name;
    this.timeline.log(actor, kind === 'crash' ? 'FAULT crash' : `FAULT ${kind}, ${duration} ms`);
    if (kind === 'crash') await process.crash();
    else if (kind === 'shutdown') await process.shutDown(duration);
    // The host applies the other faults.
    else await this.sleep(duration);
  }
}
