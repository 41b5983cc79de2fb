import { randomBytes } from 'node:crypto';
import { leaseDeadline, systemClock } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import { sleep } from '../../../utils/clock.js';
import { isLeaseGone, isLeaseTaken } from './etcd-errors.js';
import type { EtcdNames } from './etcd-names.js';
import { get, leaseTime, put, remove } from './etcd-protocol.js';
import type { EtcdRequests } from './etcd-requests.js';
import { EtcdSession, type EtcdRecord } from './etcd-session.js';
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
