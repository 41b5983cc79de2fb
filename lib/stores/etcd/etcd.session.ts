import { leaseDeadline, systemClock, type Timer } from '../../core/contract/index.js';
import { LiveSession } from '../shared/queue/live.session.js';
import { OwnerRecord } from '../shared/queue/owner.record.js';
import type { Entry } from '../shared/queue/queue.dialect.js';
import type { EtcdCallOptions, EtcdClient, EtcdKeepAliveReply } from './etcd.client.js';
import type { EtcdNames } from './etcd.names.js';
import { found, get, leaseTime } from './etcd.protocol.js';
import type { EtcdRequests } from './etcd.requests.js';

/** Between two keep-alives, as a part of a session's time, and in ms: its entries are checked after each. */
const INTERVAL = 1 / 3;
const LONGEST_INTERVAL = 10_000;
/** How long one may take, as a part of it. */
const PATIENCE = 1 / 2;
/** The pause after one that failed, as a part of it, and in ms. */
const RETRY = 1 / 50;
const LONGEST_RETRY = 1_000;
/** A session that nobody uses is kept for so long, in ms. */
const IDLE = 60_000;

/** An owner's entry under a session: it has asked for it, and has not released it yet. */
export class EtcdRecord extends OwnerRecord {
  /** Its entry, once it is known. */
  entry: Entry | undefined;
  /** A request to enter may still be carried out: it had no answer, or not at the first try. */
  maybeApplied = false;
  /** How many requests to enter are under way. */
  openEntries = 0;
  /** The leases of the entries that were in its way at the last look. */
  aheadLeases: readonly string[] = [];
  /** How many removals by its name are under way, or may still be carried out. */
  openRemovals = 0;

  constructor(
    readonly session: EtcdSession,
    readonly owner: string,
    readonly name: string,
  ) {
    super();
  }
}

/** A lease of etcd that is kept alive, with the entries of many locks under it. */
export class EtcdSession extends LiveSession {
  /** By owner. What exists in etcd under this lease and is not among them was left there by mistake. */
  readonly records = new Map<string, EtcdRecord>();
  readonly #names = new Set<string>();
  /** A part of the names: a new one where a name must not be used again. */
  #generation = 0;
  usedAt = systemClock.now();
  /** The revision of the last change of its own key. After a further change, etcd refuses requests to enter that were sent before. */
  epoch = '0';
  /** etcd has ended it, and not this process's clock. */
  endedByEtcd = false;
  #timer: Timer | undefined;
  #checking = false;

  /** @param check called after each keep-alive, where there are records */
  constructor(
    private readonly requests: EtcdRequests,
    /** The number of the lease, in decimal digits. */
    readonly lease: string,
    /** ms, as etcd has granted it. */
    readonly ttl: number,
    /** The name of the session's own key, which exists for as long as it does. */
    readonly mark: string,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {
    super(() => new Error(`etcd has not confirmed the session in time (lease of ${ttl / 1_000} s)`));
  }

  raiseEpoch(revision: string): void {
    if (BigInt(revision) > BigInt(this.epoch)) this.epoch = revision;
  }

  /** Names are used again: etcd walks over all names of a queue since the last compaction, so that new ones would make it slower. */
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

  /** Its owner has no entry any more, and will not have one. */
  remove(record: EtcdRecord): void {
    if (this.records.get(record.owner) !== record) return;
    this.records.delete(record.owner);
    this.#names.delete(record.name);
    // What may still be removed by that name must not be the entry of another.
    if (record.openRemovals > 0) this.#generation += 1;
  }

  /** Whether it is that of a record. */
  uses(name: string): boolean {
    return this.#names.has(name);
  }

  override extend(validUntil: number): void {
    // Its holders have lost their locks already: an answer that comes too late changes nothing.
    if (this.validUntil > -Infinity && !this.alive) this.end(this.silence());
    else super.extend(validUntil);
  }

  endByEtcd(): void {
    if (this.ended) return;
    this.endedByEtcd = true;
    this.end(new Error('etcd has ended the session'));
  }

  /** Keeps it alive until it ends. */
  keep(): void {
    this.#keepAliveLater();
    this.onEnd(() => this.#timer?.cancel());
  }

  /** Asks whether it still exists: something has happened to it, or may have. */
  async verify(): Promise<void> {
    // Without an answer, the next keep-alive shows it.
    const answer = await this.requests.txn({ success: [get(this.mark)] }).catch(() => undefined);
    if (answer && found(answer.reply, 0) === undefined) this.endByEtcd();
  }

  #keepAliveLater(delay = Math.min(this.ttl * INTERVAL, LONGEST_INTERVAL)): void {
    this.#timer = systemClock.after(delay, () => void this.#beat());
  }

  async #beat(): Promise<void> {
    if (this.records.size === 0 && systemClock.now() - this.usedAt > Math.max(IDLE, this.ttl)) {
      this.end(new Error('nobody has used the session for a while'));
      return;
    }
    // One that fails is sent again until the session's time is over.
    const confirmed = await this.#keepAlive().catch(() => undefined);
    if (this.ended) return;
    this.#keepAliveLater(confirmed ? undefined : Math.min(this.ttl * RETRY, LONGEST_RETRY));
    if (confirmed === undefined || this.records.size === 0 || this.#checking) return;
    this.#checking = true;
    // What has failed is left to the next one.
    await this.check(this).catch(() => undefined);
    this.#checking = false;
  }

  /**
   * A leader that was stopped for a while, and replaced, answers what has piled up as if it still were the leader. So a renewal counts
   * only when the leader's term was still the same after it, as a read says that needs the majority's consent.
   */
  async #keepAlive(): Promise<boolean> {
    const { requests, lease } = this;
    const timeout = Math.min(requests.commandTimeout, this.ttl * PATIENCE);
    const { reply, start } = await requests.ask((client, options) => keepAliveOnce(client, lease, options), timeout);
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

/** On a stream of its own: one for all keep-alives would have to be watched for silence, and each would wait for the one before. */
async function keepAliveOnce(client: EtcdClient, lease: string, options: EtcdCallOptions): Promise<EtcdKeepAliveReply> {
  const stream = await client.leaseClient.leaseKeepAlive(options);
  return new Promise((resolve, reject) => {
    stream.on('data', (reply) => {
      resolve(reply);
      // Not before: a gRPC proxy forgets a request whose stream has ended. Cancelling would have etcd3 close the member's connections.
      stream.end();
    });
    stream.on('error', reject);
    stream.on('end', () => reject(new Error('14 UNAVAILABLE: the stream ended without an answer')));
    stream.write({ ID: lease });
  });
}
