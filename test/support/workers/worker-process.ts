import { fork, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { compiled } from '../compiled.js';

interface Answer {
  readonly id: number;
  readonly value?: unknown;
  readonly error?: string;
}

/** The parent's handle of a child process that calls `answerCalls()`. */
export class WorkerProcess<Commands extends object = object> {
  readonly pid: number;
  /** Calls the worker's commands. Arguments and results travel as JSON. */
  readonly remote = new Proxy({} as Commands, {
    get:
      (_, command: string) =>
      (...args: unknown[]) =>
        this.call(command, ...args),
  });
  #calls = 0;
  #expectedEnd = false;
  #failure: Error | undefined;
  readonly #waiting = new Map<number, { resolve(value: unknown): void; reject(error: Error): void }>();

  protected constructor(private readonly child: ChildProcess) {
    this.pid = child.pid!;
    child.on('message', ({ id, value, error }: Answer) => {
      const call = this.#waiting.get(id);
      this.#waiting.delete(id);
      if (error === undefined) call?.resolve(value);
      else call?.reject(new Error(error));
    });
    child.on('exit', (code, signal) => {
      const error = new Error(`worker ${this.pid} ended (${code ?? signal})`);
      if (!this.#expectedEnd) this.#failure = error;
      for (const { reject } of this.#waiting.values()) reject(error);
    });
  }

  /**
   * Starts a worker, and waits until it accepts calls.
   *
   * @param source the path of its TypeScript file, from the root of the project
   * @param config is passed as JSON, in `process.argv[2]`
   */
  static launch<Commands extends object>(
    source: string,
    config: unknown,
    nodeOptions?: readonly string[],
  ): Promise<WorkerProcess<Commands>> {
    return WorkerProcess.launchProgram(compiled(source), config, nodeOptions);
  }

  /** Like {@link launch}, for a worker that is already compiled. */
  static async launchProgram<Commands extends object>(
    program: string,
    config: unknown,
    nodeOptions: readonly string[] = [],
  ): Promise<WorkerProcess<Commands>> {
    const child = fork(program, [JSON.stringify(config)], {
      execArgv: ['--disable-warning=ExperimentalWarning', ...nodeOptions],
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    const worker = new WorkerProcess<Commands>(child);
    await worker.ready();
    return worker;
  }

  /** Resolves when the worker accepts calls. */
  protected async ready(): Promise<void> {
    await this.#answer(0);
  }

  /** Set if the process has ended unexpectedly. */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /** Suspends the process with SIGSTOP. */
  pause(): void {
    this.child.kill('SIGSTOP');
  }

  resume(): void {
    this.child.kill('SIGCONT');
  }

  /** Calls its `stop` command, then ends the process. */
  async stop(): Promise<void> {
    this.#expectedEnd = true;
    await this.call('stop');
    await this.kill();
  }

  /** Sends SIGTERM, and resolves to the exit code or the signal with which the process has ended. */
  async terminate(): Promise<number | string | null> {
    this.#expectedEnd = true;
    const exit = once(this.child, 'exit');
    this.child.kill('SIGTERM');
    await exit;
    return this.child.exitCode ?? this.child.signalCode;
  }

  /** @returns when it was dead at the latest, in ns */
  async kill(): Promise<bigint> {
    this.#expectedEnd = true;
    if (this.child.exitCode !== null || this.child.signalCode !== null) return process.hrtime.bigint();
    const exit = once(this.child, 'exit');
    this.child.kill('SIGKILL');
    const at = process.hrtime.bigint();
    await exit;
    return at;
  }

  protected async call<T>(command: string, ...args: readonly unknown[]): Promise<T> {
    if (!this.child.connected) throw this.#failure ?? new Error(`worker ${this.pid} has ended`);
    const id = (this.#calls += 1);
    // The process may have ended unnoticed.
    this.child.send({ id, command, args }, (error) => error && this.#waiting.get(id)?.reject(error));
    return this.#answer(id) as Promise<T>;
  }

  #answer(id: number): Promise<unknown> {
    return new Promise((resolve, reject) => this.#waiting.set(id, { resolve, reject }));
  }
}
