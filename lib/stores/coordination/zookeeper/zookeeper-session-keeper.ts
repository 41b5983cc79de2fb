import { leaseDeadline, systemClock, type Timer } from '../../../core/contract/index.js';
import { LockStoreError, type LockError } from '../../../core/errors/index.js';
import { LiveSession, type EntryHold } from '../live-session.js';
import { Changes, type ConnectionListener, type ZookeeperConnection } from './zookeeper-connection.js';
import { codeOf, ZK } from './zookeeper-errors.js';

/**
 * Fractions of the session timeout: the keep-alive interval, the timeout of a keep-alive, and the timeout of a
 * handshake.
 */
const KEEP_ALIVE_INTERVAL = 1 / 6;
const KEEP_ALIVE_TIMEOUT = 1 / 3;
const HANDSHAKE_TIMEOUT = 1 / 6;

/**
 * A follower reports its sessions to the leader twice per tick, so a report has been sent after this fraction of a
 * tick.
 */
const REPORT_DELAY_TICKS = 0.55;
const DEFAULT_TICK_MS = 3_000;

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

export interface SessionListener {
  /** Called with the session's holds when it has ended or is presumed expired. */
  sessionEnded(holds: readonly EntryHold[]): void;
  /** Called after each successful keep-alive. */
  sessionAlive(): void;
}

/**
 * Keeps a connection's session alive, and tracks until when it is certainly valid.
 *
 * The library ignores the replies to its pings, and a follower keeps serving reads for seconds after losing the leader,
 * which is the server that expires sessions. A keep-alive is therefore a write, and counts only once the leader must
 * know about it. Followers report their sessions twice per tick, on the same connection that carries writes. When a
 * write sent half a tick later is confirmed, the report has been sent; after one more write, it has been received. Each
 * round is thus two writes, and proves that the session was alive when the previous round sent its second write.
 */
export class ZookeeperSessionKeeper implements ConnectionListener {
  /** The current session, or the last one if it has ended. */
  current: ZookeeperSession | undefined;
  #certainUntil = Infinity;
  /** The number of successful connections, used to detect a reconnect. */
  #connections = 0;
  /** The send time of the keep-alive that the next round will confirm. */
  #unproven = -Infinity;
  #next: Timer | undefined;
  readonly #changes = new Changes().setMaxListeners(0);

  constructor(
    readonly connection: ZookeeperConnection,
    private readonly tickTime: number | undefined,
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
    // The server validates the session with the leader during the handshake, which restarts the session timeout.
    this.#unproven = since;
    this.#connections += 1;
    if (since > -Infinity) this.#extend(since);
    this.#schedule(since > -Infinity ? this.#interval : 0, () => void this.#round());
  }

  ended(cause: LockError): void {
    this.#next?.cancel();
    this.current?.end(cause);
    this.#changes.emit('change');
  }

  /** The delay between the end of a round and the next one, in ms. */
  get #interval(): number {
    // By default, a session lasts at least two ticks.
    const { sessionTimeout } = this.connection;
    const tick = this.tickTime ?? Math.min(sessionTimeout / 2, DEFAULT_TICK_MS);
    const reported = tick * REPORT_DELAY_TICKS + 5;
    return this.current?.alive ? Math.max(reported, sessionTimeout * KEEP_ALIVE_INTERVAL) : reported;
  }

  async #round(): Promise<void> {
    const { connection } = this;
    const number = this.#connections;
    const here = (): boolean => connection.connected && this.#connections === number;
    if (!here()) return;
    try {
      await connection.calls.barrier(connection.sessionTimeout * KEEP_ALIVE_TIMEOUT);
      const sent = performance.now();
      await connection.calls.barrier(connection.sessionTimeout * KEEP_ALIVE_TIMEOUT);
      // After a reconnect the round proves nothing, because the previous server's report may not have arrived.
      if (!here()) return;
      if (this.#unproven > -Infinity) this.#extend(this.#unproven);
      this.#unproven = sent;
      if (this.current?.alive) this.listener.sessionAlive();
    } catch (error) {
      if (codeOf(error) === ZK.sessionExpired) connection.expire();
      if (!here()) return;
      connection.drop('the server did not reply');
    }
    this.#schedule(this.#interval, () => void this.#round());
  }

  /** Monitors reconnection, and moves on from a server that accepts the socket but not the session. */
  disconnected(): void {
    const { connection } = this;
    if (connection.connected || connection.ended) return;
    if (connection.owned && performance.now() > this.#certainUntil + connection.sessionTimeout) {
      // A server that has lost its data never reports the expiry: it refuses clients that have seen a newer zxid.
      connection.fail(` has not been reached for twice the session timeout`);
      return;
    }
    const limit = Math.max(connection.sessionTimeout * HANDSHAKE_TIMEOUT, 100);
    if (connection.connectingFor(limit)) connection.drop('the server does not accept the session');
    this.#schedule(limit / 2, () => this.disconnected());
  }

  #schedule(delay: number, then: () => void): void {
    this.#next?.cancel();
    this.#next = systemClock.after(delay, then);
  }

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
