import { systemClock } from '../../../core/contract/index.js';
import type { RedisConnection } from './redis-connection.js';
import { isRefusal } from './redis-errors.js';
import { infoField } from './redis-script.js';

/** Replicas report their offsets only once a second. */
const LOOK_INTERVAL_MS = 1_000;

interface Replication {
  /**
   * `undefined` if the role is unknown. It may be true of a read-only replica, so it is read only after a script has
   * succeeded.
   */
  readonly isWritableReplica: boolean | undefined;
  readonly offset: number;
  /** The offset that each replica has confirmed, or `undefined` if INFO omits them. */
  readonly replicas: readonly number[] | undefined;
}

/**
 * What one connection knows of its node's role and replicas. They change without notice, and are read along with a
 * request, so an idle store sends nothing, and the first request after a pause sees the current state.
 */
export class WatchedNode {
  replication: Replication = { isWritableReplica: false, offset: 0, replicas: [] };
  #looking: Promise<void> | undefined;
  #nextLookAt = -Infinity;
  /** A refused command is not sent again, because each denial adds to the ACL log. */
  readonly #refused = new Map<string, Error>();

  constructor(private readonly connection: RedisConnection) {}

  /** Updates {@link replication} if that is due, and otherwise returns `undefined`. Never rejects. */
  refresh(key: string): Promise<void> | undefined {
    if (this.#looking) return this.#looking;
    const now = systemClock.now();
    // A replica may be promoted at any moment, and must then serve at once.
    if (now < this.#nextLookAt && !this.replication.isWritableReplica) return undefined;
    this.#nextLookAt = now + LOOK_INTERVAL_MS;
    const end = (): void => void (this.#looking = undefined);
    // Requests report an outage.
    this.#looking = this.connection.request(() => this.#look(key), key).then(end, end);
    return this.#looking;
  }

  expire(): void {
    this.#nextLookAt = -Infinity;
  }

  refusalOf(command: string): Error | undefined {
    return this.#refused.get(command);
  }

  /** Returns `undefined` if the server refuses the command. */
  async unlessRefused(key: string, command: string, ...args: readonly string[]): Promise<unknown> {
    if (this.#refused.has(command)) return undefined;
    try {
      return await (await this.connection.driver.node(key)).command(command, ...args);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      this.#refused.set(command, error);
      return undefined;
    }
  }

  async #look(key: string): Promise<void> {
    const info =
      ((await this.unlessRefused(key, 'INFO', 'replication')) as string | Buffer | undefined)?.toString() ?? '';
    const role = infoField(info, 'role') ?? (await this.#roleInHello(key));
    this.replication = {
      // A read-only replica refuses writes by itself. A proxy may also send INFO to one, and scripts to the primary.
      isWritableReplica:
        role === undefined ? role : /slave|replica/.test(role) && infoField(info, 'slave_read_only') !== '1',
      offset: Number(infoField(info, 'master_repl_offset') ?? 0),
      replicas: replicasOf(info),
    };
  }

  /** No ACL can deny HELLO. Its reply is a list or a map, depending on the protocol. */
  async #roleInHello(key: string): Promise<string | undefined> {
    return /"role"[,:]"(\w+)"/.exec(JSON.stringify((await this.unlessRefused(key, 'HELLO')) ?? []))?.[1];
  }
}

function replicasOf(info: string): number[] | undefined {
  const listed = [...info.matchAll(/^slave\d+:.*state=(\w+),offset=(\d+)/gm)];
  if (listed.length > 0) return listed.flatMap(([, state, offset]) => (state === 'online' ? Number(offset) : []));
  // A hosted service may hide the lines that have the addresses of its replicas.
  const count = infoField(info, 'connected_slaves');
  if (count === undefined) return undefined;
  return count === '0' ? [] : [Infinity];
}
