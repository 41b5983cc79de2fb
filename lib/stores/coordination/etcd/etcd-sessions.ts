import { leaseDeadline, systemClock, type Timer } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { sleep } from '../../../utils/clock.js';
import { LiveSession } from '../live-session.js';
import { EntryState, type Entry } from '../queue-entry.js';
import type { EtcdCallOptions } from './etcd-driver.js';
import { isLeaseGone, isLeaseTaken } from './etcd-errors.js';
import { newLeaseId, type EtcdNames } from './etcd-names.js';
import { found, get, leaseTime, put, remove, type EtcdKeepAliveReply } from './etcd-protocol.js';
import type { EtcdRequests } from './etcd-requests.js';
import type { EtcdWatches } from './etcd-watches.js';
import type { EtcdRpc } from './etcd3-internals.js';

/** The constants without `_MS` are fractions of the ttl. */
const KEEP_ALIVE_INTERVAL = 1 / 3;
const MAX_KEEP_ALIVE_INTERVAL_MS = 10_000;
const KEEP_ALIVE_TIMEOUT = 1 / 2;
const RETRY_DELAY = 1 / 50;
const MAX_RETRY_DELAY_MS = 1_000;
const IDLE_TIMEOUT_MS = 60_000;

/**
 * After etcd ends a session, its locks stay blocked for this long, so that their holder is notified first. Before etcd
 * 3.5.13, a leader that was paused and replaced can also end live sessions.
 * @see https://github.com/etcd-io/etcd/issues/15247
 */
export const SESSION_END_NOTICE_MS = 500;
const REVOKE_RETRY_DELAY_MS = 1_000;
const MAX_UNUSED_REVOKE_ATTEMPTS = 5;
/** At shutdown, the time that woken waiters get to poll before the lease is revoked. */
const REVOKE_DELAY_MS = 50;

/** The sessions of a store: one per requested ttl, rounded up to whole seconds. */
export class EtcdSessions {
  /** By requested ttl, in seconds. */
  readonly #byTtl = new Map<number, Promise<EtcdSession>>();
  /** Includes ended sessions whose revocation is unconfirmed. */
  readonly #existing = new Set<EtcdSession>();
  #closed = false;
  #notBefore = 0;

  /** `check` is called after each keep-alive of a session with entries. */
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
    private readonly watches: EtcdWatches,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {}

  async get(ttl: number): Promise<EtcdSession> {
    const seconds = Math.max(1, Math.ceil(ttl / 1_000));
    for (let attempts = 2; attempts > 0; attempts -= 1) {
      const session = await (this.#byTtl.get(seconds) ?? this.#open(seconds));
      session.usedAt = systemClock.now();
      if (session.alive) return session;
      session.end(new Error('etcd has not confirmed the session in time'));
    }
    throw new LockStoreError(
      `etcd: a lease of ${seconds} s expired before its creation was confirmed. Use a longer ttl`,
    );
  }

  stateOf(owner: string): EtcdEntryState | undefined {
    for (const { states } of this.#existing) {
      const state = states.get(owner);
      if (state !== undefined) return state;
    }
    return undefined;
  }

  /** Ends all sessions. With `keepHolds`, those that hold a key are left to expire in etcd. */
  async close(reason: LockStoreError, keepHolds = false): Promise<void> {
    this.#closed = true;
    await Promise.allSettled(this.#byTtl.values());
    const live = [...this.#existing].filter(({ ended }) => !ended);
    const released = keepHolds ? live.filter(({ holds }) => holds.size === 0) : live;
    for (const session of live) session.end(reason);
    await Promise.allSettled(released.map((session) => this.#release(session)));
  }

  #open(seconds: number): Promise<EtcdSession> {
    const forget = (): void => {
      if (this.#byTtl.get(seconds) === opening) this.#byTtl.delete(seconds);
    };
    const opening = this.#grant(seconds);
    this.#byTtl.set(seconds, opening);
    opening.then((session) => session.onEnd(forget), forget);
    return opening;
  }

  /** Starts the keep-alives and watches of a session, which may already have ended. */
  #keep(session: EtcdSession): EtcdSession {
    this.#existing.add(session);
    session.keep();
    const seen = BigInt(session.epoch);
    const stopWatching = this.watches.add(session.marker, seen, () => void session.verify());
    // A failed check is repeated after the next keep-alive.
    const onEviction = (): void => void (session.holds.size > 0 && this.check(session).catch(() => undefined));
    const stopListening = this.watches.add(this.names.eviction(session.lease), seen, onEviction);
    session.onEnd(() => {
      stopWatching();
      stopListening();
      // etcd may have ended the sessions of other processes too, and they may notice it later.
      if (session.endedByEtcd) this.#notBefore = systemClock.now() + SESSION_END_NOTICE_MS;
      // Revoke the lease, so that waiters do not have to wait for it to expire.
      if (!this.#closed) void this.#revoke(session.lease).then(() => this.#existing.delete(session));
    });
    return session;
  }

  async #grant(seconds: number): Promise<EtcdSession> {
    const early = this.#notBefore - systemClock.now();
    if (early > 0) await sleep(systemClock, early);
    const lease = newLeaseId();
    try {
      const { reply, start } = await this.requests.grantLease(lease, seconds);
      const ttl = leaseTime(reply);
      const session = new EtcdSession(this.requests, lease, ttl, this.names.session(lease), this.check);
      session.extend(leaseDeadline(start, ttl));
      const marked = await this.requests.txn({ success: [put(session.marker, '', lease)] });
      session.raiseEpoch(marked.reply.header.revision);
      return this.#keep(session);
    } catch (error) {
      // The lease has no entries, so it can be left to expire if this fails.
      void this.#revoke(lease, MAX_UNUSED_REVOKE_ATTEMPTS);
      // The lease exists, but the reply with its granted ttl was lost, so start over with a new one.
      if (isLeaseTaken(error)) return this.#grant(seconds);
      throw error;
    }
  }

  /** Deletes the entries before revoking the lease, so that waiters see a release instead of a crash. */
  async #release({ lease, states }: EtcdSession): Promise<void> {
    await this.requests.each([...states.values()].map(({ name }) => remove(name))).catch(() => undefined);
    // Woken waiters must find that the previous holder's session still exists.
    if (states.size > 0) await sleep(systemClock, REVOKE_DELAY_MS);
    await this.#revoke(lease);
  }

  /** Never rejects: if the store closes or etcd refuses, the lease is left to expire. */
  async #revoke(lease: string, attempts = Infinity): Promise<void> {
    for (let left = attempts; left > 0; left -= 1) {
      try {
        await this.requests.revokeLease(lease);
        return;
      } catch (error) {
        if (this.#closed || !(error as LockStoreError).retryable || isLeaseGone(error)) return;
      }
      await sleep(systemClock, REVOKE_RETRY_DELAY_MS, { keepAlive: false });
    }
  }
}

/** An etcd lease that is kept alive and shared by the entries of many locks. */
export class EtcdSession extends LiveSession {
  /** The states by owner. An entry under this lease without a state is an orphan. */
  readonly states = new Map<string, EtcdEntryState>();
  readonly #names = new Set<string>();
  /** A part of every entry name, incremented when a name is unsafe to reuse. */
  #generation = 0;
  usedAt = systemClock.now();
  /** The marker's modification revision. When it changes, etcd refuses the enter requests that were sent earlier. */
  epoch = '0';
  endedByEtcd = false;
  #timer: Timer | undefined;
  #checking = false;

  constructor(
    private readonly requests: EtcdRequests,
    readonly lease: string,
    /** As granted by etcd, in ms. */
    readonly ttl: number,
    /** The key that exists as long as the session does. */
    readonly marker: string,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {
    super(() => new Error(`etcd has not confirmed the session in time (lease of ${ttl / 1_000} s)`));
  }

  raiseEpoch(revision: string): void {
    if (BigInt(revision) > BigInt(this.epoch)) this.epoch = revision;
  }

  /**
   * Chooses a name for the owner's entry. Names are reused, because a range read scans every name since the last
   * compaction.
   */
  add(owner: string, key: string, names: EtcdNames): EtcdEntryState {
    return this.states.getOrInsertComputed(owner, () => {
      let number = 0;
      let name = names.entry(key, this.lease, this.#generation, number);
      while (this.#names.has(name)) name = names.entry(key, this.lease, this.#generation, ++number);
      this.#names.add(name);
      return new EtcdEntryState(this, owner, name);
    });
  }

  /** Forgets an entry that is gone and cannot be recreated. */
  remove(state: EtcdEntryState): void {
    if (this.states.get(state.owner) !== state) return;
    this.states.delete(state.owner);
    this.#names.delete(state.name);
    // A delayed delete of this name must not hit another owner's entry.
    if (state.openRemovals > 0) this.#generation += 1;
  }

  uses(name: string): boolean {
    return this.#names.has(name);
  }

  override extend(validUntil: number): void {
    // A late reply cannot revive the session, because its holders have already lost their locks.
    if (this.validUntil > -Infinity && !this.alive) this.expire();
    else super.extend(validUntil);
  }

  endByEtcd(): void {
    if (this.ended) return;
    this.endedByEtcd = true;
    this.end(new Error('etcd has ended the session'));
  }

  keep(): void {
    this.#keepAliveLater();
    this.onEnd(() => this.#timer?.cancel());
  }

  async verify(): Promise<void> {
    // If this request fails, the next keep-alive finds out.
    const result = await this.requests.txn({ success: [get(this.marker)] }).catch(() => undefined);
    if (result && found(result.reply, 0) === undefined) this.endByEtcd();
  }

  #keepAliveLater(delay = Math.min(this.ttl * KEEP_ALIVE_INTERVAL, MAX_KEEP_ALIVE_INTERVAL_MS)): void {
    this.#timer?.cancel();
    this.#timer = systemClock.after(delay, () => void this.#round());
  }

  async #round(): Promise<void> {
    if (this.states.size === 0 && systemClock.now() - this.usedAt > Math.max(IDLE_TIMEOUT_MS, this.ttl)) {
      this.end(new Error('the session was idle'));
      return;
    }
    // Scheduled first, because a round can take seconds in a busy process.
    this.#keepAliveLater();
    // A failed keep-alive is retried until the session expires.
    const confirmed = await this.#keepAlive().catch((error: unknown) => void (this.renewalError = error));
    if (this.ended) return;
    if (!confirmed) this.#keepAliveLater(Math.min(this.ttl * RETRY_DELAY, MAX_RETRY_DELAY_MS));
    if (confirmed === undefined || this.states.size === 0 || this.#checking) return;
    this.#checking = true;
    await this.check(this).catch(() => undefined);
    this.#checking = false;
  }

  /**
   * A leader that was paused and replaced still replies to queued keep-alives. A renewal therefore counts only if a
   * quorum read afterwards shows the same Raft term.
   */
  async #keepAlive(): Promise<boolean> {
    const { requests, lease } = this;
    const timeout = Math.min(requests.commandTimeout, this.ttl * KEEP_ALIVE_TIMEOUT);
    const { reply, start } = await requests.request((rpc, options) => keepAliveOnce(rpc, lease, options), timeout);
    const ttl = leaseTime(reply);
    if (ttl <= 0) {
      this.endByEtcd();
      return true;
    }
    const read = await requests.txn({ success: [get(this.marker)] }, timeout);
    if (read.reply.header.raft_term !== reply.header.raft_term) return false;
    this.extend(leaseDeadline(start, ttl));
    return true;
  }
}

export class EtcdEntryState extends EntryState {
  entry: Entry | undefined;
  /** Whether an enter request got no reply, and may still be applied. */
  maybeApplied = false;
  epoch = '0';
  openEntries = 0;
  /** The leases of the entries that were ahead at the last poll. */
  aheadLeases: readonly string[] = [];
  /** The number of deletes that may still be applied. */
  openRemovals = 0;

  constructor(
    readonly session: EtcdSession,
    readonly owner: string,
    readonly name: string,
  ) {
    super();
  }
}

/** Uses its own stream, because a shared one would need a liveness check, and would serialize the keep-alives. */
async function keepAliveOnce(rpc: EtcdRpc, lease: string, options: EtcdCallOptions): Promise<EtcdKeepAliveReply> {
  const stream = await rpc.leaseKeepAlive(options);
  return new Promise((resolve, reject) => {
    stream.on('data', (reply) => {
      resolve(reply);
      // A gRPC proxy drops the request of a stream that ends before the reply. Cancelling instead would make etcd3
      // close its connections to the member.
      stream.end();
    });
    stream.on('error', reject);
    stream.on('end', () => reject(new Error('14 UNAVAILABLE: the stream ended without a reply')));
    stream.write({ ID: lease });
  });
}
