import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';

/** A command in a process group of its own, as in a terminal, so that a signal also reaches what it has started. */
export class ProcessGroup {
  /** The output of all its processes. */
  log = '';
  isClosed = false;
  /** Resolves when the leader and every process that inherited its output have exited. */
  readonly closed: Promise<unknown>;
  readonly leader: ChildProcessWithoutNullStreams;

  constructor(program: string, args: readonly string[], options: { cwd: string; env: NodeJS.ProcessEnv }) {
    this.leader = spawn(program, args, { ...options, detached: true });
    for (const stream of [this.leader.stdout, this.leader.stderr])
      stream.on('data', (data: Buffer) => (this.log += data.toString()));
    this.closed = once(this.leader, 'close').then(() => (this.isClosed = true));
  }

  /** Sends a signal to all its processes, and waits until they have exited. */
  stop(signal: NodeJS.Signals): Promise<unknown> {
    if (!this.isClosed) process.kill(-this.leader.pid!, signal);
    return this.closed;
  }
}
