import { leaseDeadline, systemClock, type Timer } from '../../../core/contract/index.js';
import { LiveSession } from '../live-session.js';
import { OwnerRecord } from '../owner-record.js';
import type { Entry } from '../queue-dialect.js';
import type { EtcdCallOptions, EtcdClient, EtcdKeepAliveReply } from './etcd-client.js';
import type { EtcdNames } from './etcd-names.js';
import { found, get, leaseTime } from './etcd-protocol.js';
import type { EtcdRequests } from './etcd-requests.js';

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
