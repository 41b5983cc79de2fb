import cluster, { type Worker } from 'node:cluster';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { DemoEvent, Instance, InstanceState } from './demo-contract.js';
import { withWriteLocks } from './sqlite-write-lock.js';

const START_TIMEOUT_MS = 120_000;
const STOP_TIMEOUT_MS = 10_000;
/** The time that a signal is given to reach a process on another CPU. */
const SIGNAL_DELIVERY_MS = 5;
const MAX_TICK_REPORTS = 10_000;

/** Whether a process can be paused. Node.js has neither SIGSTOP nor SIGCONT on Windows. */
export function canPause(): boolean {
  try {
    // A running process ignores this signal.
    return process.kill(process.pid, 'SIGCONT');
  } catch {
    return false;
  }
}

/** What an instance knows of a tick, and the database does not. */
export interface TickReport {
  /**
   * `timer`: its cron timer has fired. `declined`: it has left the tick to another instance. `overlap`: it has skipped
   * the tick, because the job's lock was taken. `deduplicated`: its run has found the invoice. `stalled`: its run waits
   * to be killed.
   */
  readonly type: 'timer' | 'declined' | 'overlap' | 'deduplicated' | 'stalled';
  readonly job: string;
  readonly instance: string;
  /** The scheduled time, in ms since the epoch. */
  readonly tick: number;
}

/** A time in which an instance was running, in ms since the epoch. */
export interface Uptime {
  readonly instance: string;
  readonly from: number;
  until: number;
}

/** An instance has acquired a lock. */
export interface Acquisition {
  readonly type: 'acquired';
  readonly key: string;
  readonly instance: string;
  /** In ms since the epoch. */
  readonly at: number;
}

/** A message from an instance to the harness. */
export type Message = Omit<TickReport, 'instance'> | Omit<Acquisition, 'instance'> | { readonly type: 'payment' };

/** The message that tells an instance which cron job to run, if any. */
export interface JobSchedule {
  readonly job?: string;
  /** Whether a run waits for the next message after its work, so that it can be killed just before it completes. */
  readonly stalls?: boolean;
}

/**
 * Instances of the application, all behind one port: `node:cluster` gives each connection to an instance that is free.
 */
export class Cluster {
  /** The most recent reports of all instances. */
  readonly tickReports: TickReport[] = [];
  /** When each instance was killed or had stopped, in ms since the epoch. */
  readonly exitTimes = new Map<string, number>();
  readonly uptimes: Uptime[] = [];
  /** How many payments the instances have begun. */
  payments = 0;
  onAcquired: ((acquisition: Acquisition) => void) | undefined;
  readonly #workers = new Map<string, { readonly worker: Worker; state: InstanceState }>();
  #started = 0;
  #port: number | undefined;
  #schedule: JobSchedule = {};

  /**
   * @param sqliteFiles the SQLite databases that the instances share
   * @param report receives each change of an instance's state, and its log lines
   */
  constructor(
    private readonly env: Readonly<Record<string, string>>,
    private readonly sqliteFiles: readonly string[],
    private readonly report: (event: DemoEvent) => void,
  ) {
    cluster.setupPrimary({
      exec: fileURLToPath(new URL('../instance/main.js', import.meta.url)),
      args: [],
      execArgv: [],
      silent: true,
    });
  }

  get url(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** The running and paused instances. */
  get instances(): readonly Instance[] {
    return [...this.#workers].map(([name, { worker, state }]) => ({ name, state, pid: worker.process.pid! }));
  }

  /** Returns `undefined` once the instance has exited. */
  stateOf(name: string): InstanceState | undefined {
    return this.#workers.get(name)?.state;
  }

  async start(): Promise<Instance> {
    const name = `instance-${(this.#started += 1)}`;
    const worker = cluster.fork({ ...this.env, INSTANCE: name, PORT: '0' });
    this.#workers.set(name, { worker, state: 'starting' });
    this.#became(name, 'starting');
    worker.once('exit', () => this.#ended(name));
    worker.on('message', (report: Message) => {
      if (report.type === 'acquired') this.onAcquired?.({ ...report, instance: name });
      else if (report.type === 'payment') this.payments += 1;
      else if (this.tickReports.push({ ...report, instance: name }) > MAX_TICK_REPORTS) this.tickReports.shift();
    });
    let reason: string | undefined;
    const outputs = [worker.process.stdout!, worker.process.stderr!].map((input) =>
      createInterface({ input }).on('line', (text) => {
        // What Node.js prints for an uncaught error, between the source line and the stack.
        reason ??= /^\w*(?:Error|Exception|error)\b.*: .*/.exec(text)?.[0];
        this.report({ type: 'log', instance: name, text });
      }),
    );
    const listening = once(worker, 'listening', { signal: AbortSignal.timeout(START_TIMEOUT_MS) }).catch(
      (cause: unknown) => {
        worker.process.kill('SIGKILL');
        throw new Error(`${name} did not start listening within ${START_TIMEOUT_MS / 1_000} s`, { cause });
      },
    );
    const exited = Promise.all([once(worker, 'exit'), ...outputs.map((output) => once(output, 'close'))]).then(() => {
      const { exitCode, signalCode } = worker.process;
      throw new Error(`${name} exited during start-up: ${reason ?? signalCode ?? `exit status ${exitCode}`}`);
    });
    const [{ port }] = (await Promise.race([listening, exited])) as [{ port: number }];
    this.#port = port;
    this.#sendSchedule(worker);
    return this.#became(name, 'running');
  }

  /** Runs only this cron job, or none, on all current and future instances. */
  schedule(job: string | undefined, { stalls = false } = {}): void {
    this.#schedule = { job, stalls };
    for (const { worker } of this.#workers.values()) this.#sendSchedule(worker);
  }

  async kill(name: string): Promise<void> {
    await this.#end(name, 'killed', 'SIGKILL');
  }

  /** Stops an instance gracefully, and kills it after a timeout. */
  async stop(name: string): Promise<void> {
    this.resume(name);
    const limit = setTimeout(() => void this.kill(name), STOP_TIMEOUT_MS);
    await this.#end(name, 'stopping', 'SIGTERM').finally(() => clearTimeout(limit));
  }

  /** Does nothing unless the instance is running. */
  pause(name: string): void {
    if (this.stateOf(name) !== 'running') return;
    this.#freeze(name);
    this.#became(name, 'paused');
  }

  /** Keeps an instance from doing anything during `callback`, if the system can. This is not reported as a pause. */
  async whileFrozen<T>(name: string, callback: () => Promise<T>): Promise<T> {
    if (this.stateOf(name) !== 'running' || !canPause()) return callback();
    this.#freeze(name);
    try {
      return await callback();
    } finally {
      if (![undefined, 'paused'].includes(this.stateOf(name))) this.#worker(name).process.kill('SIGCONT');
    }
  }

  /** Does nothing unless the instance is paused. */
  resume(name: string): void {
    if (this.#workers.get(name)?.state !== 'paused') return;
    this.#worker(name).process.kill('SIGCONT');
    this.#became(name, 'running');
  }

  async stopAll(): Promise<void> {
    await Promise.all([...this.#workers.keys()].map((name) => this.stop(name)));
  }

  /** Freezes an instance between its writes. During one it would keep the SQLite file locked, and block the others. */
  #freeze(name: string): void {
    withWriteLocks(this.sqliteFiles, () => {
      this.#worker(name).process.kill('SIGSTOP');
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SIGNAL_DELIVERY_MS);
    });
  }

  #sendSchedule(worker: Worker): void {
    // The callback ignores the error of an instance that has just exited.
    worker.send(this.#schedule, () => undefined);
  }

  async #end(name: string, state: InstanceState, signal: NodeJS.Signals): Promise<void> {
    // A visitor may have killed it first.
    if (this.exitTimes.has(name) && !this.#workers.has(name)) return;
    const worker = this.#worker(name);
    if (!this.exitTimes.has(name)) this.#became(name, state);
    const exited = once(worker, 'exit');
    worker.process.kill(signal);
    await exited;
  }

  #ended(name: string): void {
    const { state } = this.#workers.get(name)!;
    // An instance that exits without having been stopped has crashed.
    if (state !== 'killed') this.#became(name, state === 'stopping' ? 'stopped' : 'killed');
    this.#workers.delete(name);
  }

  #worker(name: string): Worker {
    const found = this.#workers.get(name);
    if (found) return found.worker;
    throw new Error(`There is no instance "${name}". There are: ${[...this.#workers.keys()].join(', ')}.`);
  }

  #became(name: string, state: InstanceState): Instance {
    const entry = this.#workers.get(name)!;
    if (entry.state === 'running') this.uptimes.findLast(({ instance }) => instance === name)!.until = Date.now();
    if (state === 'running') this.uptimes.push({ instance: name, from: Date.now(), until: Infinity });
    entry.state = state;
    if (state === 'killed' || state === 'stopped') this.exitTimes.set(name, Date.now());
    const instance = { name, state, pid: entry.worker.process.pid! };
    this.report({ type: 'instance', ...instance });
    return instance;
  }
}
