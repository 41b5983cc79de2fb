import { leaseDeadline, systemClock, type Timer } from '../../core/contract/index.js';
import { LockUnavailableError, type LockError } from '../../core/errors/index.js';
import { LiveSession, type EntryHold } from '../shared/queue/live.session.js';
import { Changes, type ConnectionListener, type ZookeeperConnection } from './zookeeper.connection.js';
import { codeOf, ZK } from './zookeeper.errors.js';

/** Of a session's time: between two keep-alives, until a connection without an answer is given up, and one that is not accepted. */
const ROUND = 1 / 6;
const SILENT = 1 / 3;
const NOT_ACCEPTED = 1 / 6;

/** A follower reports its sessions to the leader twice a tick; a little later than that, it has. */
const REPORTED = 0.55;
const USUAL_TICK = 3_000;

/** A session while it is certain to be alive. The server may keep it for longer: another object with the same id follows then. */
export class ZookeeperSession extends LiveSession {
  constructor(readonly connection: ZookeeperConnection) {
    super(() => new LockUnavailableError(`zookeeper at ${connection.address} was silent for a session's time`));
  }
}

export interface SessionListener {
  /** The session ended, or counts as ended, with these holds. */
  sessionEnded(holds: readonly EntryHold[]): void;
  /** The session is alive, and requests are answered. */
  sessionAlive(): void;
}

/**
 * Keeps the session of a connection alive, and knows until when it is certain to be.
 *
 * The library does not look for the answers to its pings. And a follower answers reads for seconds after it was cut off from its leader,
 * which is who ends sessions. So a keep-alive is a write, and it counts once the leader must know of it: followers report their sessions
 * to it twice a tick, on the connection that the writes take too. Once a write that was sent half a tick later has been answered, the report
 * has been sent, and after one more, received. Each round is two writes: the sending of the second is what the next round proves.
 */
export class ZookeeperSessionKeeper implements ConnectionListener {
  /** The present session, or the last one. */
  current: ZookeeperSession | undefined;
  #certainUntil = Infinity;
  /** How often it has been connected. */
  #connections = 0;
  /** When what the next round proves was sent. */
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
    throw new LockUnavailableError(`zookeeper at ${connection.address} has confirmed no session within ${timeout} ms`);
  }

  connected(since: number): void {
    // The server that was reached has asked the leader, which has counted from then.
    this.#unproven = since;
    this.#connections += 1;
    if (since > -Infinity) this.#extend(since);
    this.#plan(since > -Infinity ? this.#interval : 0, () => void this.#round());
  }

  ended(cause: LockError): void {
    this.#next?.cancel();
    this.current?.end(cause);
    this.#changes.emit('change');
  }

  /** From an answer to the next round. */
  get #interval(): number {
    // Sessions are two ticks long at the least, unless a server is configured otherwise.
    const { sessionTimeout } = this.connection;
    const tick = this.tickTime ?? Math.min(sessionTimeout / 2, USUAL_TICK);
    const reported = tick * REPORTED + 5;
    return this.current?.alive ? Math.max(reported, sessionTimeout * ROUND) : reported;
  }

  async #round(): Promise<void> {
    const { connection } = this;
    const number = this.#connections;
    const here = (): boolean => connection.connected && this.#connections === number;
    if (!here()) return;
    try {
      await connection.calls.barrier(connection.sessionTimeout * SILENT);
      const sent = performance.now();
      await connection.calls.barrier(connection.sessionTimeout * SILENT);
      // Says nothing about another connection: that server's report may not have arrived.
      if (!here()) return;
      if (this.#unproven > -Infinity) this.#extend(this.#unproven);
      this.#unproven = sent;
      if (this.current?.alive) this.listener.sessionAlive();
    } catch (error) {
      if (codeOf(error) === ZK.sessionExpired) connection.expire();
      if (!here()) return;
      connection.drop('the server does not answer');
    }
    this.#plan(this.#interval, () => void this.#round());
  }

  /** Until it is connected: a server that takes a connection and does not accept the session is left for the next one. */
  disconnected(): void {
    const { connection } = this;
    if (connection.connected || connection.ended) return;
    if (connection.owned && performance.now() > this.#certainUntil + connection.sessionTimeout) {
      // One that has lost its data does not even say so: it refuses clients that have seen more than it has.
      connection.fail(` has not been reached for twice the session timeout`);
      return;
    }
    const limit = Math.max(connection.sessionTimeout * NOT_ACCEPTED, 100);
    if (connection.connectingFor(limit)) connection.drop('the server does not accept the session');
    this.#plan(limit / 2, () => this.disconnected());
  }

  #plan(delay: number, then: () => void): void {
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
