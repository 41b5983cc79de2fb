import { fork, type ChildProcess } from 'node:child_process';
import type { SqliteStoreOptions } from '../../../../lib/stores/sql/sqlite/index.js';
import { compiled } from '../../../support/compiled.js';
import { TIMEOUTS } from '../../../support/stores/timeouts.js';
import { WorkerProcess } from '../../../support/workers/worker-process.js';

export interface RaceOptions {
  readonly key: string;
  /** The path of a counter file. */
  readonly counter: string;
  readonly times: number;
  /** In ms. */
  readonly hold: number;
  /** The pause between two turns, in ms. */
  readonly pause: number;
  readonly ttl?: number;
}

/** Times in ms on the host's monotonic clock. */
export interface Turn {
  readonly fence: number;
  readonly acquired: number;
  readonly released: number;
}

export interface Granted {
  readonly acquired: boolean;
  readonly fence: number;
  /** End of the lease, on the same clock as `at`. */
  readonly validUntil: number;
  /** In ms, on the host's monotonic clock. */
  readonly at: number;
  readonly holder?: string;
}

/** A process with a store of its own. */
export class Member extends WorkerProcess {
  readonly started = this.ready();

  static of(child: ChildProcess): Member {
    return new Member(child);
  }

  open(): Promise<string> {
    return this.call('open');
  }

  acquire(key: string, options: { ttl?: number; wait?: boolean } = {}): Promise<Granted> {
    return this.call('acquire', key, options);
  }

  stopWaiting(key: string): Promise<void> {
    return this.call('stopWaiting', key);
  }

  release(key: string): Promise<boolean> {
    return this.call('release', key);
  }

  renew(key: string, ttl: number): Promise<string> {
    return this.call('renew', key, ttl);
  }

  inspect(key: string): Promise<{ label: string; waiters: number; fence: number } | undefined> {
    return this.call('inspect', key);
  }

  race(options: RaceOptions): Promise<Turn[]> {
    return this.call('race', options);
  }
}

export interface Start {
  /** The Node binary. Defaults to that of this process. */
  readonly execPath?: string;
  /** The user to run as. */
  readonly uid?: number | undefined;
}

/** Several processes on one host. End them with {@link Fleet.end}. */
export class Fleet {
  readonly #members: Member[] = [];

  async start(options: SqliteStoreOptions, { execPath = process.execPath, uid }: Start = {}): Promise<Member> {
    const child = fork(
      compiled('test/integration/stores/sqlite/sqlite.worker.ts'),
      [JSON.stringify({ commandTimeout: TIMEOUTS.commandTimeout, ...options })],
      {
        execPath,
        ...(uid === undefined ? {} : { uid }),
        execArgv: ['--disable-warning=ExperimentalWarning'],
        env: { ...process.env, NODE_OPTIONS: '' },
        stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
      },
    );
    const member = Member.of(child);
    this.#members.push(member);
    await member.started;
    await member.open();
    return member;
  }

  startAll(count: number, options: SqliteStoreOptions): Promise<Member[]> {
    return Promise.all(Array.from({ length: count }, () => this.start(options)));
  }

  async end(): Promise<void> {
    await Promise.all(this.#members.splice(0).map((member) => member.kill()));
  }
}
