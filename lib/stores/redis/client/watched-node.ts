import { systemClock } from '../../../core/contract/index.js';
import type { RedisConnection } from './redis-connection.js';
import { isRefusal } from './redis-errors.js';
import { infoField } from './redis-script.js';

/** Replicas report their offsets once a second, so a shorter interval would show little more. */
const LOOK_INTERVAL_MS = 1_000;

/** A node's place in replication. */
interface Replication {
  /** `undefined` if the role is unknown. It can cover any replica, and is read only after a script has succeeded. */
  readonly isWritableReplica: boolean | undefined;
  /** The position of the node's latest write. */
  readonly offset: number;
  /** The position that each replica has confirmed, or `undefined` if INFO does not tell. */
  readonly replicas: readonly number[] | undefined;
}

/**
 * What one connection knows of its node. A reconnect, which may lead to another server, starts a new instance.
 *
 * The role and the replicas of a node change without notice. They are read along with a request, so an idle store sends
 * nothing, and the first request after a pause is judged by the current state.
 */
export class WatchedNode {
  replication: Replication = { isWritableReplica: false, offset: 0, replicas: [] };
  #looking: Promise<void> | undefined;
  #nextLookAt = -Infinity;
  /** Each denial would be an entry in the server's ACL log, so a refused command is not sent again. */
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

  /** Makes the next {@link refresh} due. */
  expire(): void {
    this.#nextLookAt = -Infinity;
  }

  /** Returns the error with which the server has refused a command, if it has. */
  refusalOf(command: string): Error | undefined {
    return this.#refused.get(command);
  }

  /** Sends a command to the node, which serves `key`. Returns `undefined` if the server refuses the command. */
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
