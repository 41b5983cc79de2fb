import { LockStoreError } from '../../../core/errors/index.js';
import type { CallOptions, RedisConnection, TimedReply } from '../client/redis-connection.js';
import type { RedisNode } from '../client/redis-driver.js';
import { integerOf, textOf, type RedisScript } from '../client/redis-script.js';

/** The number of replicas that must confirm a write, and the time that they have. */
interface WaitReplicas {
  readonly count: number;
  /** The timeout of WAIT, in ms. */
  readonly timeout: number;
}

/** The call of a script whose writes a failover must not lose. */
export interface Write<T> {
  readonly script: RedisScript<T>;
  readonly keys: readonly string[];
  /** Read only in the call's turn, so that a getter can put off the encoding of a large record. */
  readonly args: readonly string[];
  /** The lease that the script grants or renews, in ms. */
  readonly ttl: number;
  readonly hasWritten: (reply: T) => boolean;
  /** Whether it must not be repeated, because a repeat would find its own write, and report a failure. */
  readonly noRetry?: boolean;
  /** Limits the scripts in flight. A call that waits for the replicas has left its turn. */
  readonly inTurn?: <R>(request: () => Promise<R>) => Promise<R>;
}

/** Runs writes as the option `waitReplicas` says. */
export interface Replicas {
  /** See `LockStore.replyDelay`. */
  readonly replyDelay?: number;
  /** Called after the start-up checks, with a key that the store's user may access. */
  open?(key: string): Promise<void>;
  run<T>(write: Write<T>, options?: CallOptions): Promise<TimedReply<T>>;
}

export const atOnce = <R>(request: () => Promise<R>): Promise<R> => request();

/**
 * Requires replicas to confirm the writes of a connection.
 *
 * WAIT covers only the writes of its own connection, so it would succeed immediately after a reconnect. The
 * connection's identity must therefore be the same before the script and after WAIT. WAIT also blocks its connection,
 * so only one runs at a time, and all writes made in the meantime share the next one.
 *
 * @see https://redis.io/docs/latest/commands/wait/
 */
export class ReplicaConfirmations implements Replicas {
  /** By connection: the WAIT in flight, and the one that is queued behind it. */
  readonly #inFlight = new Map<string, Promise<number>>();
  readonly #next = new Map<string, Promise<number>>();
  #hasClientInfo = true;

  constructor(
    private readonly settings: WaitReplicas,
    private readonly connection: RedisConnection,
    private readonly subject: 'lock' | 'record' = 'lock',
  ) {}

  async run<T>(write: Write<T>, options?: CallOptions): Promise<TimedReply<T>> {
    const { connection } = this;
    const { script, keys, hasWritten, inTurn = atOnce } = write;
    const [key = ''] = keys;
    const { node, before, result } = await inTurn(async () => {
      await connection.ready(key, options);
      // The script and WAIT go directly to one node, bypassing cluster routing.
      const node = await connection.request(() => connection.driver.node(key), key);
      const before = connection.request(() => this.#identityOf(node), key);
      before.catch(() => undefined);
      return { node, before, result: await connection.run(script, keys, write.args, { ...options, node }) };
    });
    // Twice the timeout, because this WAIT may be queued behind one that is in flight.
    const timeout = 2 * this.settings.timeout + connection.timeout;
    if (hasWritten(result.reply)) await connection.request(() => this.#confirm(node, before), key, timeout);
    return result;
  }

  /**
   * Rejects unless `count` replicas have confirmed the connection's writes.
   *
   * @param before the connection's identity when the script was sent
   */
  async #confirm(node: RedisNode, before: Promise<string>): Promise<void> {
    const { count, timeout } = this.settings;
    const acknowledged = await this.#enqueue(node, await before);
    if (acknowledged >= count) return;
    throw new LockStoreError(
      `redis at ${this.connection.address}: ${acknowledged} of ${count} replicas confirmed the ${this.subject} within ${timeout} ms (waitReplicas)`,
    );
  }

  /**
   * Identifies a connection by its client ID and the addresses of both ends. Redis 6.0 lacks CLIENT INFO, which the
   * start-up probe finds out. The ID is unique within one run of a server, so the run ID serves there.
   */
  async #identityOf(node: RedisNode): Promise<string> {
    if (this.#hasClientInfo) {
      try {
        const text = textOf(await node.command('CLIENT', 'INFO'));
        return /^id=\d+ addr=\S+ laddr=\S+/.exec(text)?.[0] ?? text;
      } catch (error) {
        if (!/Unknown subcommand or wrong number/.test(String(error))) throw error;
        this.#hasClientInfo = false;
      }
    }
    const [id, info] = await Promise.all([node.command('CLIENT', 'ID'), node.command('INFO', 'server')]);
    return `${integerOf(id)} ${/^run_id:\w+/m.exec(textOf(info))?.[0] ?? ''}`;
  }

  #enqueue(node: RedisNode, identity: string): Promise<number> {
    const start = (): Promise<number> => {
      this.#next.delete(identity);
      const reply = this.#wait(node, identity).finally(() => this.#inFlight.delete(identity));
      this.#inFlight.set(identity, reply);
      return reply;
    };
    const inFlight = this.#inFlight.get(identity);
    if (inFlight === undefined) return this.#next.get(identity) ?? start();
    const next = this.#next.get(identity) ?? inFlight.then(start, start);
    this.#next.set(identity, next);
    return next;
  }

  async #wait(node: RedisNode, identity: string): Promise<number> {
    const { count, timeout } = this.settings;
    const [acknowledged, after] = await Promise.all([
      node.command('WAIT', String(count), String(Math.ceil(timeout))),
      this.#identityOf(node),
    ]);
    if (after === identity) return integerOf(acknowledged);
    throw new LockStoreError(
      `redis at ${this.connection.address}: the connection was lost before replicas confirmed the ${this.subject}`,
    );
  }
}
