import { spawn, type ChildProcess, type SpawnOptions } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { binary } from './binaries.mjs';

export interface ServerProcessOptions extends Pick<SpawnOptions, 'cwd' | 'env' | 'uid' | 'gid'> {
  /** All processes of the server, of which the first was started. Default: that one alone. */
  readonly pidsOf?: (first: number) => readonly number[];
}

/** The servers that have not been killed. One that has ended by itself remains, so that its log can be shown. */
const startedServers = new Set<ServerProcess>();
// Read by the Jest environment.
Object.assign(globalThis, { startedServers });

/** A shell script that runs its arguments, and kills their process group when its standard input ends. */
const UNTIL_END_OF_INPUT = 'exec 3<&0; (read -r _ <&3; kill -KILL 0) >/dev/null 2>&1 & exec "$@" </dev/null 3<&-';

/** The process of a server. It is killed at the latest when the spec or tool that started it ends. */
export class ServerProcess {
  readonly #process: ChildProcess;
  readonly #pidsOf: (first: number) => readonly number[];
  readonly #failed: Promise<never>;
  #output = '';
  /** No output is dropped before the server is ready: MongoDB can log its ready line and 20 kB more at once. */
  #isReady = false;

  static {
    // For the tools that start servers outside of Jest.
    process.once('exit', () => startedServers.forEach((server) => server.#signal('SIGKILL')));
  }

  constructor(
    readonly name: string,
    args: readonly string[],
    { pidsOf = (first) => [first], ...options }: ServerProcessOptions = {},
  ) {
    const program = isAbsolute(name) ? name : binary(name);
    const started = spawn('/bin/sh', ['-c', UNTIL_END_OF_INPUT, 'sh', program, ...args], {
      ...options,
      // In our process group, a paused server would get SIGHUP and SIGCONT when the shell of a background run exits,
      // and ZooKeeper and etcd would exit. Ctrl-C does not reach a detached server, so the script kills it instead.
      detached: true,
      stdio: 'pipe',
    });
    this.#process = started;
    this.#pidsOf = pidsOf;
    startedServers.add(this);
    for (const stream of [started.stdout, started.stderr]) {
      stream.on('data', (chunk: Buffer) => {
        this.#output += chunk.toString();
        if (this.#isReady) this.#output = this.output;
      });
    }
    this.#failed = new Promise<never>((_, reject) => {
      started.once('error', (cause) => reject(new Error(`${name} cannot be run`, { cause })));
      started.once('exit', () => reject(new Error(`${name} ${this.state}:\n${this.output}`)));
    });
    this.#failed.catch(() => undefined);
  }

  /** The last of what it has said. */
  get output(): string {
    return this.#output.slice(-20_000);
  }

  /** Whether it runs or how it has ended, for messages. */
  get state(): string {
    const { exitCode, signalCode } = this.#process;
    return this.#ended ? `has ended with ${signalCode ?? `code ${exitCode}`}` : `is running as process ${this.pid}`;
  }

  /** 0 once it has ended. */
  get pid(): number {
    return this.#ended ? 0 : (this.#process.pid ?? 0);
  }

  /** Waits until it is ready for clients. Rejects when it ends before, or takes more than a minute. */
  async until(ready: (output: string) => boolean | Promise<boolean>): Promise<void> {
    const limit = performance.now() + 60_000;
    while (!(await ready(this.#output))) {
      if (performance.now() > limit) {
        await this.kill();
        throw new Error(`a server did not become ready:\n${this.output}`);
      }
      await Promise.race([this.#failed, sleep(10)]);
    }
    this.#isReady = true;
  }

  /** Freezes it: connections stay, nothing is answered. Resolves when the last of its threads has stopped. */
  async pause(): Promise<void> {
    // Threads stop one by one, and PostgreSQL may fork a backend after its processes were listed. Either could still
    // reply.
    do {
      this.#signal('SIGSTOP');
      await sleep(1);
    } while (this.#pids().some(hasRunningThread));
  }

  resume(): void {
    this.#signal('SIGCONT');
  }

  /** Ends it at once, as a crash would. */
  async kill(): Promise<void> {
    if (!this.#ended) await this.#killAll();
    startedServers.delete(this);
  }

  async #killAll(): Promise<void> {
    const exited = once(this.#process, 'exit');
    // PostgreSQL refuses to start while an old backend has its shared memory. So it must not fork one after its
    // processes were listed, and all of them must have ended.
    await this.pause();
    const pids = this.#pids();
    this.#signal('SIGKILL');
    await exited;
    while (pids.some(hasRunningThread)) await sleep(1);
  }

  get #ended(): boolean {
    return this.#process.pid === undefined || this.#process.exitCode !== null || this.#process.signalCode !== null;
  }

  #pids(): readonly number[] {
    return this.#ended ? [] : this.#pidsOf(this.pid);
  }

  #signal(signal: NodeJS.Signals): void {
    for (const pid of this.#pids()) {
      try {
        process.kill(pid, signal);
      } catch {
        // It has ended meanwhile.
      }
    }
  }
}

/** Starts several servers. When one does not start, the others are stopped. */
export async function startAll<T extends { stop(): Promise<void> }>(
  count: number,
  start: () => Promise<T>,
): Promise<T[]> {
  const results = await Promise.allSettled(Array.from({ length: count }, start));
  const started = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const failure = results.find((result) => result.status === 'rejected');
  if (failure === undefined) return started;
  await Promise.all(started.map((server) => server.stop()));
  throw failure.reason;
}

function hasRunningThread(pid: number): boolean {
  const threads = `/proc/${pid}/task`;
  if (!existsSync(threads)) return false;
  return readdirSync(threads).some((thread) => {
    try {
      // The name, in brackets, may hold anything. Stopped, or ended.
      return !/^.*\) [TZX]/.test(readFileSync(join(threads, thread, 'stat'), 'utf8'));
    } catch {
      return false;
    }
  });
}
