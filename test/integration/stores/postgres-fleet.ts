import { fork, type ChildProcess } from 'node:child_process';
import type { PostgresMode } from '../../../lib/stores/sql/postgres/index.js';
import { compiled } from '../../support/compiled.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';

export interface Start {
  readonly url: string;
  readonly mode: PostgresMode;
  /** In ms. */
  readonly keepAlive?: number;
  /** The idle time after which the server terminates a session that holds locks, in ms. */
  readonly idleTimeout?: number;
}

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

  async start(options: Start): Promise<Member> {
    const child = fork(compiled('test/integration/stores/postgres.worker.ts'), [JSON.stringify(options)], {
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
