import { randomBytes } from 'node:crypto';
import { leaseDeadline, systemClock, type Timer } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { sleep } from '../../../utils/clock.js';
import { LiveSession } from '../live-session.js';
import type { Entry } from '../queue-dialect.js';
import { OwnerRecord } from '../queue-entry.js';
import type { EtcdCallOptions, EtcdClient, EtcdKeepAliveReply } from './etcd-client.js';
import { isLeaseGone, isLeaseTaken } from './etcd-errors.js';
import type { EtcdNames } from './etcd-names.js';
import { found, get, leaseTime, put, remove } from './etcd-protocol.js';
import type { EtcdRequests } from './etcd-requests.js';
import type { EtcdWatches } from './etcd-watches.js';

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
const PROBE_TTL_SECONDS = 5;

/** The sessions of a store: one per requested ttl, rounded up to whole seconds. */
export class EtcdSessions {
  readonly #byTime = new Map<number, Promise<EtcdSession>>();
  /** The sessions that may still exist in etcd, including ended ones whose revocation is unconfirmed. */
  readonly #existing = new Set<EtcdSession>();
  #closed = false;
  /** No session is created before this time. */
  #notBefore = 0;

  /** @param check called after each keep-alive of a session with records */
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
    private readonly watches: EtcdWatches,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {}

  /** Returns a live session that lasts at least `ttl` ms without a keep-alive. */
  async get(ttl: number): Promise<EtcdSession> {
    const seconds = Math.max(1, Math.ceil(ttl / 1_000));
    for (let attempts = 2; attempts > 0; attempts -= 1) {
      const session = await (this.#byTime.get(seconds) ?? this.#open(seconds));
      session.usedAt = systemClock.now();
      if (session.alive) return session;
      session.end(new Error('etcd has not confirmed the session in time'));
    }
    throw new LockStoreError(
      `etcd: a lease of ${seconds} s expired before its creation was confirmed. Use a longer ttl`,
    );
  }

  /** Finds the owner's record, including in a session that has ended locally but may still exist in etcd. */
  recordOf(owner: string): EtcdRecord | undefined {
    for (const { records } of this.#existing) {
      const record = records.get(owner);
      if (record !== undefined) return record;
    }
    return undefined;
  }

  /** Ends all sessions, here and in etcd. With `keepHolds`, those that hold a key are left to expire in etcd. */
  async close(reason: LockStoreError, keepHolds = false): Promise<void> {
    this.#closed = true;
    await Promise.allSettled(this.#byTime.values());
    const live = [...this.#existing].filter(({ ended }) => !ended);
    const released = keepHolds ? live.filter(({ holds }) => holds.size === 0) : live;
    for (const session of live) session.end(reason);
    await Promise.allSettled(released.map((session) => this.#release(session)));
  }

  #open(seconds: number): Promise<EtcdSession> {
    const forget = (): void => {
      if (this.#byTime.get(seconds) === opening) this.#byTime.delete(seconds);
    };
    const opening = this.#grant(seconds);
    this.#byTime.set(seconds, opening);
    opening.then((session) => session.onEnd(forget), forget);
    return opening;
  }

  /** Starts the keep-alives and the marker watch of a new session, which may already have ended. */
  #keep(session: EtcdSession): EtcdSession {
    this.#existing.add(session);
    session.keep();
    const stopWatching = this.watches.add(session.mark, BigInt(session.epoch), () => void session.verify());
    session.onEnd(() => {
      stopWatching();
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
    const lease = newLease();
    try {
      const { reply, start } = await this.requests.grantLease(lease, seconds);
      const ttl = leaseTime(reply);
      const session = new EtcdSession(this.requests, lease, ttl, this.names.session(lease), this.check);
      session.extend(leaseDeadline(start, ttl));
      const marked = await this.requests.txn({ success: [put(session.mark, '', lease)] });
      session.raiseEpoch(marked.reply.header.revision);
      return this.#keep(session);
    } catch (error) {
      // The lease has no entries, so it can be left to expire if this fails.
      void this.#revoke(lease, MAX_UNUSED_REVOKE_ATTEMPTS);
      // etcd created the lease, but the reply with the granted ttl was lost. Start over with a new lease.
      if (isLeaseTaken(error)) return this.#grant(seconds);
      throw error;
    }
  }

  /** Deletes the entries before revoking the lease, so that waiters see a release instead of a crash. */
  async #release({ lease, records }: EtcdSession): Promise<void> {
    await this.requests.each([...records.values()].map(({ name }) => remove(name))).catch(() => undefined);
    // Woken waiters check the previous holder's session, and must find that it still exists.
    if (records.size > 0) await sleep(systemClock, REVOKE_DELAY_MS);
    await this.#revoke(lease);
  }

  /** Revokes a lease, with retries. Never rejects: if the store closes or etcd refuses, the lease is left to expire. */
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

/**
 * Sends each kind of request once, so that a wrong password or a missing permission fails at start-up.
 * @param timeout the total timeout, in ms
 */
export async function probe(
  requests: EtcdRequests,
  names: EtcdNames,
  timeout: number,
  onRetry: (cause: unknown) => void,
): Promise<void> {
  const until = performance.now() + timeout;
  const left = (): number => Math.max(1, until - performance.now());
  const lease = newLease();
  await requests.grantLease(lease, PROBE_TTL_SECONDS, timeout, onRetry);
  try {
    const name = names.session(lease);
    await requests.txn({ success: [put(name, '', lease), get(name)] }, left());
    await checkVersion(requests, left());
  } finally {
    // If this fails, the lease expires.
    await requests.revokeLease(lease, left()).catch(() => undefined);
  }
}

/** etcd 3.2 ignores the range of a comparison, and would grant a held key again. etcd 3.3 cannot report the progress of a watch. */
async function checkVersion(requests: EtcdRequests, timeout: number): Promise<void> {
  let version: string;
  try {
    ({ version } = (await requests.request((client, options) => client.maintenance.status(options), timeout)).reply);
  } catch (error) {
    // Only newer versions restrict the status to administrators.
    if ((error as LockStoreError).retryable) throw error;
    return;
  }
  if (!/^3\.[0-3]\./.test(version)) return;
  throw new LockStoreError(
    `etcd at ${requests.endpoints.address} has version ${version}, but locks need 3.4 or later. Upgrade etcd`,
    { retryable: false },
  );
}

function newLease(): string {
  return String(randomBytes(8).readBigUInt64BE() >> 1n);
}

/** The keep-alive interval, as a fraction of the ttl. The session's entries are checked after each keep-alive. */
const KEEP_ALIVE_INTERVAL = 1 / 3;
const MAX_KEEP_ALIVE_INTERVAL_MS = 10_000;
/** The timeout of a keep-alive, as a fraction of the ttl. */
const KEEP_ALIVE_TIMEOUT = 1 / 2;
/** The delay after a failed keep-alive, as a fraction of the ttl. */
const RETRY_DELAY = 1 / 50;
const MAX_RETRY_DELAY_MS = 1_000;
/** An unused session is ended after this time. */
const IDLE_TIMEOUT_MS = 60_000;

/** Tracks an owner's entry from the enter request until its removal. */
export class EtcdRecord extends OwnerRecord {
  /** The entry, once etcd has confirmed it. */
  entry: Entry | undefined;
  /** Whether an enter request may still be applied, because one of its attempts got no reply. */
  maybeApplied = false;
  /** The session's epoch when the latest enter request was sent. */
  epoch = '0';
  /** The number of enter requests in flight. */
  openEntries = 0;
  /** The leases of the entries that were ahead of this one at the last poll. */
  aheadLeases: readonly string[] = [];
  /** The number of deletes for this name that are in flight or may still be applied. */
  openRemovals = 0;

  constructor(
    readonly session: EtcdSession,
    readonly owner: string,
    readonly name: string,
  ) {
    super();
  }
}

/** An etcd lease that is kept alive and shared by the entries of many locks. */
export class EtcdSession extends LiveSession {
  /** The records by owner. An entry under this lease that has no record is an orphan. */
  readonly records = new Map<string, EtcdRecord>();
  readonly #names = new Set<string>();
  /** Part of every entry name. It is incremented when a name is unsafe to reuse. */
  #generation = 0;
  usedAt = systemClock.now();
  /** The modification revision of the marker key. When it changes, etcd refuses enter requests that were sent earlier. */
  epoch = '0';
  /** Whether etcd ended the session, as opposed to a local timeout. */
  endedByEtcd = false;
  #timer: Timer | undefined;
  #checking = false;

  /** @param check called after each keep-alive while the session has records */
  constructor(
    private readonly requests: EtcdRequests,
    /** The lease ID, in decimal. */
    readonly lease: string,
    /** The ttl that etcd granted, in ms. */
    readonly ttl: number,
    /** The name of the marker key, which exists as long as the session does. */
    readonly mark: string,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {
    super(() => new Error(`etcd has not confirmed the session in time (lease of ${ttl / 1_000} s)`));
  }

  raiseEpoch(revision: string): void {
    if (BigInt(revision) > BigInt(this.epoch)) this.epoch = revision;
  }

  /**
   * Adds a record. Entry names are reused, because a range read scans every name that was used since the last
   * compaction.
   */
  add(owner: string, key: string, names: EtcdNames): EtcdRecord {
    const known = this.records.get(owner);
    if (known) return known;
    let number = 0;
    let name = names.entry(key, this.lease, this.#generation, number);
    while (this.#names.has(name)) name = names.entry(key, this.lease, this.#generation, ++number);
    const record = new EtcdRecord(this, owner, name);
    this.#names.add(name);
    this.records.set(owner, record);
    return record;
  }

  /** Forgets a record whose entry is gone and cannot be recreated. */
  remove(record: EtcdRecord): void {
    if (this.records.get(record.owner) !== record) return;
    this.records.delete(record.owner);
    this.#names.delete(record.name);
    // A delayed delete of this name must not hit another owner's entry.
    if (record.openRemovals > 0) this.#generation += 1;
  }

  /** Whether a record uses this entry name. */
  uses(name: string): boolean {
    return this.#names.has(name);
  }

  override extend(validUntil: number): void {
    // A late reply cannot revive the session, because its holders have already lost their locks.
    if (this.validUntil > -Infinity && !this.alive) this.end(this.expiryError());
    else super.extend(validUntil);
  }

  endByEtcd(): void {
    if (this.ended) return;
    this.endedByEtcd = true;
    this.end(new Error('etcd has ended the session'));
  }

  /** Sends keep-alives until the session ends. */
  keep(): void {
    this.#keepAliveLater();
    this.onEnd(() => this.#timer?.cancel());
  }

  /** Checks that the session still exists in etcd, after a watch event for its marker. */
  async verify(): Promise<void> {
    // If this request fails, the next keep-alive finds out.
    const result = await this.requests.txn({ success: [get(this.mark)] }).catch(() => undefined);
    if (result && found(result.reply, 0) === undefined) this.endByEtcd();
  }

  #keepAliveLater(delay = Math.min(this.ttl * KEEP_ALIVE_INTERVAL, MAX_KEEP_ALIVE_INTERVAL_MS)): void {
    this.#timer = systemClock.after(delay, () => void this.#beat());
  }

  async #beat(): Promise<void> {
    if (this.records.size === 0 && systemClock.now() - this.usedAt > Math.max(IDLE_TIMEOUT_MS, this.ttl)) {
      this.end(new Error('the session was idle'));
      return;
    }
    // A failed keep-alive is retried until the session expires.
    const confirmed = await this.#keepAlive().catch(() => undefined);
    if (this.ended) return;
    this.#keepAliveLater(confirmed ? undefined : Math.min(this.ttl * RETRY_DELAY, MAX_RETRY_DELAY_MS));
    if (confirmed === undefined || this.records.size === 0 || this.#checking) return;
    this.#checking = true;
    // A failed check is repeated after the next keep-alive.
    await this.check(this).catch(() => undefined);
    this.#checking = false;
  }

  /**
   * Renews the lease. A leader that was paused and replaced still replies to queued keep-alives as if it were the
   * leader. A renewal therefore counts only if a quorum read afterwards shows the same Raft term.
   */
  async #keepAlive(): Promise<boolean> {
    const { requests, lease } = this;
    const timeout = Math.min(requests.commandTimeout, this.ttl * KEEP_ALIVE_TIMEOUT);
    const { reply, start } = await requests.request(
      (client, options) => keepAliveOnce(client, lease, options),
      timeout,
    );
    const ttl = leaseTime(reply);
    if (ttl <= 0) {
      this.endByEtcd();
      return true;
    }
    const read = await requests.txn({ success: [get(this.mark)] }, timeout);
    if (read.reply.header.raft_term !== reply.header.raft_term) return false;
    this.extend(leaseDeadline(start, ttl));
    return true;
  }
}

/**
 * Sends a keep-alive on its own stream. A shared stream would need a liveness check, and would serialize the
 * keep-alives.
 */
async function keepAliveOnce(client: EtcdClient, lease: string, options: EtcdCallOptions): Promise<EtcdKeepAliveReply> {
  const stream = await client.leaseClient.leaseKeepAlive(options);
  return new Promise((resolve, reject) => {
    stream.on('data', (reply) => {
      resolve(reply);
      // Ended only after the reply, because a gRPC proxy drops the request of an ended stream. Cancelling instead would
      // make etcd3 close its connections to the member.
      stream.end();
    });
    stream.on('error', reject);
    stream.on('end', () => reject(new Error('14 UNAVAILABLE: the stream ended without a reply')));
    stream.write({ ID: lease });
  });
}
