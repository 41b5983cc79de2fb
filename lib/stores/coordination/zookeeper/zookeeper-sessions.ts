import { leaseDeadline, systemClock, type Timer } from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { unlessAborted } from '../../../utils/cancellation.js';
import { sleep } from '../../../utils/clock.js';
import type { Opening } from '../../common/lifecycle.js';
import { LiveSession, type EntryHold } from '../live-session.js';
import { addressOf, checkInternals } from './node-zookeeper-client-internals.js';
import {
  Changes,
  isConnected,
  ownClient,
  ZookeeperConnection,
  type ConnectionListener,
  type Using,
} from './zookeeper-client.js';
import { codeOf, toLockError, ZK } from './zookeeper-errors.js';
import { mayHaveSecret, type ZookeeperSettings } from './zookeeper-options.js';

/** These three are fractions of the session timeout. */
const KEEP_ALIVE_INTERVAL = 1 / 6;
const KEEP_ALIVE_TIMEOUT = 1 / 3;
const HANDSHAKE_TIMEOUT = 1 / 6;

/** The fraction of `connectTimeout` after which a client without a session skips a silent server. */
const FIRST_HANDSHAKE_TIMEOUT = 1 / 3;
const HANDSHAKE_POLL_MS = 50;

/** A follower reports its sessions to the leader twice per tick, so it has done so after this fraction of one. */
const REPORT_DELAY_TICKS = 0.55;
const DEFAULT_TICK_MS = 3_000;

const READ_RETRY_DELAY_MS = 20;

export interface SessionListener {
  /** Called when the session has ended or is presumed expired. */
  sessionEnded(holds: readonly EntryHold[]): void;
  sessionAlive(): void;
}

/** The sessions of a store, one at a time. An expired session needs a new client. */
export class ZookeeperSessions {
  readonly address: string;
  listener!: SessionListener;
  #keeper!: SessionKeeper;
  #connecting: Promise<SessionKeeper> | undefined;
  #closed: LockStoreError | undefined;

  constructor(private readonly settings: ZookeeperSettings) {
    const { connectionString, client } = settings;
    const address = connectionString ?? (client && addressOf(client));
    this.address = address === undefined || mayHaveSecret(address) ? 'the given client' : address;
  }

  get current(): ZookeeperSession | undefined {
    return this.#keeper.current;
  }

  async open(probe: Using<void>, { signal, onRetry }: Opening): Promise<void> {
    if (this.settings.client) checkInternals(this.settings.client);
    const keeper = await this.#connect();
    const { connection } = keeper;
    connection.onRetry = onRetry;
    try {
      await unlessAborted(keeper.session(this.settings.connectTimeout), signal);
      await unlessAborted(probe(connection), signal);
    } catch (error) {
      // If the server refuses the credentials, the request in flight reports only a connection loss.
      const failure = connection.ended ?? toLockError(error, this.address);
      await connection.close(new LockStoreError(`zookeeper at ${this.address} could not be opened`));
      throw failure;
    } finally {
      connection.onRetry = undefined;
    }
  }

  async get(): Promise<ZookeeperSession> {
    const keeper = await this.#present();
    return keeper.session(this.settings.commandTimeout);
  }

  async ready(session?: ZookeeperSession): Promise<ZookeeperConnection> {
    const { connection } = session ?? (await this.#present());
    await connection.ready();
    return connection;
  }

  /** Retries a read after a connection loss, until `commandTimeout` has passed. */
  async reading<T>(session: ZookeeperSession | undefined, read: Using<T>): Promise<T> {
    const end = performance.now() + this.settings.commandTimeout;
    for (;;) {
      const connection = await this.ready(session);
      try {
        return await read(connection);
      } catch (error) {
        if (codeOf(error) !== ZK.connectionLoss || performance.now() > end) throw error;
      }
      // The client can fail requests at once while it still reports being connected. The delay lets it notice.
      await sleep(systemClock, READ_RETRY_DELAY_MS);
    }
  }

  /** `cleanUp` removes the store's nodes from the session of the user's client, which stays open. */
  async close(reason: LockStoreError, cleanUp: Using<void>): Promise<void> {
    this.#closed = reason;
    await this.#connecting?.catch(() => undefined);
    const { connection } = this.#keeper;
    if (!connection.owned && connection.connected) await cleanUp(connection);
    await connection.close(reason);
  }

  async #present(): Promise<SessionKeeper> {
    if (this.#closed) throw this.#closed;
    const { ended } = this.#keeper.connection;
    if (!ended) return this.#keeper;
    // A new session needs a new client. The store can replace its own, but only the user can reconnect theirs.
    const { client } = this.settings;
    if (client && !isConnected(client)) throw ended;
    return this.#connect();
  }

  #connect(): Promise<SessionKeeper> {
    this.#connecting ??= this.#newKeeper().finally(() => (this.#connecting = undefined));
    return this.#connecting;
  }

  async #newKeeper(): Promise<SessionKeeper> {
    const client = this.settings.client ?? (await ownClient(this.settings));
    const connection = new ZookeeperConnection(client, this.address, this.settings);
    this.#keeper = new SessionKeeper(connection, this.settings, this.listener);
    return this.#keeper;
  }
}

/**
 * A period in which the session is certainly alive. If the server keeps the session beyond it, a new object with the
 * same ID follows.
 */
export class ZookeeperSession extends LiveSession {
  constructor(readonly connection: ZookeeperConnection) {
    super(
      () =>
        new LockStoreError(`zookeeper at ${connection.address} did not confirm the session within the session timeout`),
    );
  }
}

/**
 * Keeps a connection's session alive, and tracks until when it is certainly valid.
 *
 * The library ignores the replies to its pings, and a follower serves reads for seconds after losing the leader, which
 * expires sessions. A keep-alive is therefore a write. Followers report their sessions twice per tick, on the
 * connection that carries writes. When a write sent half a tick later is confirmed, the report has been sent; after one
 * more write, it has been received. Each round is thus two writes, and proves that the session was alive when the
 * previous round began.
 *
 * A handshake restarts the session timeout too, but involves no quorum: a deposed leader accepts handshakes until
 * `syncLimit` has passed. It therefore counts only when a write on the same connection is confirmed.
 */
class SessionKeeper implements ConnectionListener {
  current: ZookeeperSession | undefined;
  #certainUntil = Infinity;
  /** Counts the connections, to detect a reconnect. */
  #connections = 0;
  /** The send time of the keep-alive that the next round will confirm. */
  #unproven = -Infinity;
  #skippedServers = 0;
  #next: Timer | undefined;
  readonly #changes = new Changes().setMaxListeners(0);

  constructor(
    readonly connection: ZookeeperConnection,
    private readonly settings: Pick<ZookeeperSettings, 'tickTime' | 'connectTimeout'>,
    private readonly listener: SessionListener,
  ) {
    connection.listener = this;
    if (connection.connected) this.connected(-Infinity);
    else this.disconnected();
  }

  async session(timeout: number): Promise<ZookeeperSession> {
    const { connection } = this;
    if (!this.current?.alive && !connection.ended) await this.#changes.next(timeout);
    if (this.current?.alive) return this.current;
    if (!connection.connected) throw connection.ended ?? connection.unreachable(timeout);
    throw new LockStoreError(`zookeeper at ${connection.address} has confirmed no session within ${timeout} ms`);
  }

  connected(since: number): void {
    this.#unproven = -Infinity;
    this.#connections += 1;
    void this.#round(since);
  }

  ended(cause: LockError): void {
    this.#next?.cancel();
    this.current?.end(cause);
    this.#changes.emit('change');
  }

  /**
   * Returns the delay of the next round, when a request that was sent at `sentAt` has just been confirmed. The time for
   * the follower's report counts from now, because the server may have received the request only a moment ago.
   */
  #delayAfter(sentAt: number): number {
    // By default, a session lasts at least two ticks.
    const { sessionTimeout } = this.connection;
    const tick = this.settings.tickTime ?? Math.min(sessionTimeout / 2, DEFAULT_TICK_MS);
    const reported = tick * REPORT_DELAY_TICKS + 5;
    const due = sentAt + sessionTimeout * KEEP_ALIVE_INTERVAL - performance.now();
    return this.current?.alive ? Math.max(reported, due) : reported;
  }

  /** `handshake` is when the handshake began, in the first round on a connection. */
  async #round(handshake = -Infinity): Promise<void> {
    const { connection } = this;
    const number = this.#connections;
    const here = (): boolean => connection.connected && this.#connections === number;
    if (!here()) return;
    const [previous, start] = [this.#unproven, performance.now()];
    try {
      await connection.requests.barrier(connection.sessionTimeout * KEEP_ALIVE_TIMEOUT);
      // After a reconnect the round proves nothing, because the previous server's report may not have arrived.
      if (!here()) return;
      this.#extend(handshake);
      this.#unproven = start;
      // Scheduled first, because the second write can take seconds in a busy process.
      this.#schedule(this.#delayAfter(start), () => void this.#round());
      await connection.requests.barrier(connection.sessionTimeout * KEEP_ALIVE_TIMEOUT);
      if (!here()) return;
      this.#extend(previous);
      if (this.current?.alive) this.listener.sessionAlive();
    } catch (error) {
      if (codeOf(error) === ZK.sessionExpired) connection.expire();
      // The rounds resume when the client has reconnected.
      if (here()) connection.drop('the server did not reply');
    }
  }

  /** Monitors reconnection, and moves on from a server that accepts the socket but not the session. */
  disconnected(): void {
    const { connection } = this;
    if (connection.connected || connection.ended) return;
    if (this.current) this.current.renewalError = connection.unreachable();
    if (connection.owned && performance.now() > this.#certainUntil + connection.sessionTimeout) {
      // A server that has lost its data never reports the expiry: it refuses clients that have seen a newer zxid.
      connection.fail(` has not been reached for twice the session timeout`);
      return;
    }
    if (connection.connectingFor(this.#handshakeTimeout)) {
      this.#skippedServers += 1;
      connection.drop('the server does not accept the session');
    }
    this.#schedule(HANDSHAKE_POLL_MS, () => this.disconnected());
  }

  /**
   * A start-up must get past every silent server within `connectTimeout`. A working ensemble has only a minority of
   * them, so any further server is merely slow. An existing session always waits for a slow server, because skipping
   * one after the other would lose its locks.
   */
  get #handshakeTimeout(): number {
    const { sessionTimeout, address } = this.connection;
    const timeout = sessionTimeout * HANDSHAKE_TIMEOUT;
    // A single name may resolve to several servers.
    const minority = Math.max(1, Math.floor(address.split(',').length / 2));
    const isCapped = this.current === undefined && this.#skippedServers < minority;
    const cap = isCapped ? this.settings.connectTimeout * FIRST_HANDSHAKE_TIMEOUT : Infinity;
    return Math.max(Math.min(timeout, cap), 100);
  }

  #schedule(delay: number, then: () => void): void {
    this.#next?.cancel();
    this.#next = systemClock.after(delay, then);
  }

  /** `start` is a time at which the session was alive. */
  #extend(start: number): void {
    const validUntil = leaseDeadline(start, this.connection.sessionTimeout);
    if (validUntil <= performance.now()) return;
    if (!this.current || this.current.ended) {
      this.current = new ZookeeperSession(this.connection);
      this.current.onEnd((holds) => this.listener.sessionEnded(holds));
    }
    this.current.extend(validUntil);
    this.#certainUntil = validUntil;
    this.#changes.emit('change');
  }
}
