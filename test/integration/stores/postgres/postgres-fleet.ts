import { fork, type ChildProcess } from 'node:child_process';
import { compiled } from '../../../support/compiled.js';
import { WorkerProcess } from '../../../support/workers/worker-process.js';

/** One hold; times in ms on the host's monotonic clock. */
export interface Turn {
  readonly token: string;
  readonly acquired: number;
  readonly released: number;
}

/** A process with an engine and a store of its own. See postgres.worker.ts. */
export class Member extends WorkerProcess {
  readonly started = this.ready();

  static of(child: ChildProcess): Member {
    return new Member(child);
  }

  /** Acquires the key and keeps it. Returns the fencing token. */
  hold(key: string, ttl: number): Promise<string> {
    return this.call('hold', key, ttl);
  }

  /** Whether it still holds its last lock. */
  holds(): Promise<boolean> {
    return this.call('holds');
  }

  /** Starts concurrent callers that each acquire the key once. */
  crowd(key: string, callers: number, hold: number): Promise<Turn[]> {
    return this.call('crowd', key, callers, hold);
  }
}

/** Several processes. End them with {@link Fleet.end}. */
export class Fleet {
  readonly #members: Member[] = [];

  async start(url: string): Promise<Member> {
    const child = fork(compiled('test/integration/stores/postgres/postgres.worker.ts'), [url], {
      execArgv: ['--disable-warning=ExperimentalWarning'],
      env: { ...process.env, NODE_OPTIONS: '' },
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
    const member = Member.of(child);
    this.#members.push(member);
    await member.started;
    return member;
  }

  async end(): Promise<void> {
    await Promise.all(this.#members.splice(0).map((member) => member.kill()));
  }
}
