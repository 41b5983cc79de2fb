import { LockUnavailableError } from '../../core/errors/index.js';
import type { RedisNode } from '../redis-client/redis.driver.js';
import { integerOf, textOf } from '../redis-client/redis.replies.js';

/** How many replicas must have a lock before it counts. */
export interface WaitReplicas {
  readonly count: number;
  /** ms. */
  readonly timeout: number;
}

/** Which connection to which server this is: a server's number for it, and both ends. */
export async function identityOf(node: RedisNode): Promise<string> {
  const text = textOf(await node.command('CLIENT', 'INFO'));
  return /^id=\d+ addr=\S+ laddr=\S+/.exec(text)?.[0] ?? text;
}

/**
 * Asks replicas for what was written on a connection.
 *
 * WAIT asks about the writes of its own connection, and a new one has none: it would be answered at once that all is well. So the
 * connection must be the same before the script and after the question. And WAIT holds up its connection: there is one at a
 * time, and all that was written meanwhile shares the next.
 *
 * @see https://redis.io/docs/latest/commands/wait/
 */
export class ReplicaConfirmations {
  /** By connection the question that is under way, and the one that comes after it. */
  readonly #asked = new Map<string, Promise<number>>();
  readonly #next = new Map<string, Promise<number>>();

  constructor(
    private readonly settings: WaitReplicas,
    private readonly server: { readonly address: string },
  ) {}

  /**
   * Rejects unless so many replicas have what was written.
   *
   * @param before which connection it was when the script was sent
   */
  async confirm(node: RedisNode, before: Promise<string>): Promise<void> {
    const { count, timeout } = this.settings;
    const acknowledged = await this.#ask(node, await before);
    if (acknowledged >= count) return;
    throw new LockUnavailableError(
      `redis at ${this.server.address}: ${acknowledged} of ${count} replicas confirmed the lock within ${timeout} ms (waitReplicas)`,
    );
  }

  #ask(node: RedisNode, connection: string): Promise<number> {
    const start = (): Promise<number> => {
      this.#next.delete(connection);
      const answer = this.#wait(node, connection).finally(() => this.#asked.delete(connection));
      this.#asked.set(connection, answer);
      return answer;
    };
    const asked = this.#asked.get(connection);
    if (asked === undefined) return this.#next.get(connection) ?? start();
    const next = this.#next.get(connection) ?? asked.then(start, start);
    this.#next.set(connection, next);
    return next;
  }

  async #wait(node: RedisNode, connection: string): Promise<number> {
    const { count, timeout } = this.settings;
    const [acknowledged, after] = await Promise.all([
      node.command('WAIT', String(count), String(Math.ceil(timeout))),
      identityOf(node),
    ]);
    if (after === connection) return integerOf(acknowledged);
    throw new LockUnavailableError(
      `redis at ${this.server.address}: the connection was lost before replicas confirmed the lock`,
    );
  }
}
