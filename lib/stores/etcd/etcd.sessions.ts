import { randomBytes } from 'node:crypto';
import { leaseDeadline, systemClock } from '../../core/contract/index.js';
import { LockUnavailableError } from '../../core/errors/index.js';
import { isLeaseGone, isLeaseTaken } from './etcd.errors.js';
import type { EtcdNames } from './etcd.names.js';
import { get, leaseTime, put, remove } from './etcd.protocol.js';
import type { EtcdRequests } from './etcd.requests.js';
import { EtcdSession, type EtcdRecord } from './etcd.session.js';
import type { EtcdWatches } from './etcd.watches.js';
import { sleep } from '../../utils/clock.js';

/**
 * ms. When etcd has ended a session, its locks stay taken for this long: their holder must be notified first. Before 3.5.13 a leader that
 * was stopped for a while, and replaced, ends live sessions as well. @see https://github.com/etcd-io/etcd/issues/15247
 */
export const SESSION_END_NOTICE = 500;
/** ms between two tries to end what could not be ended. */
const REVOKE_PAUSE = 1_000;
const UNUSED_TRIES = 5;
/** ms. */
const LAST_LOOKS = 50;
/** s. */
const PROBE_TTL = 5;

/** The sessions of a store: one for each whole number of seconds that somebody asks for. */
export class EtcdSessions {
  readonly #byTime = new Map<number, Promise<EtcdSession>>();
  /** Those that may exist in etcd: they have not ended, or etcd has not said so. */
  readonly #existing = new Set<EtcdSession>();
  #closed = false;
  /** No new session before this time. */
  #notBefore = 0;

  /** @param check called after each keep-alive of a session with records */
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
    private readonly watches: EtcdWatches,
    private readonly check: (session: EtcdSession) => Promise<void>,
  ) {}

  /** A session that is alive and lasts at least `ttl` ms without a keep-alive. */
  async get(ttl: number): Promise<EtcdSession> {
    const seconds = Math.max(1, Math.ceil(ttl / 1_000));
    for (let tries = 2; tries > 0; tries -= 1) {
      const session = await (this.#byTime.get(seconds) ?? this.#open(seconds));
      session.usedAt = systemClock.now();
      if (session.alive) return session;
      session.end(new Error('etcd has not confirmed the session in time'));
    }
    throw new LockUnavailableError(`etcd takes longer than ${seconds} s to grant a session of that time`);
  }

  /** What an owner has, or is about to have, also in a session that has ended and may still exist. */
  recordOf(owner: string): EtcdRecord | undefined {
    for (const { records } of this.#existing) {
      const record = records.get(owner);
      if (record !== undefined) return record;
    }
    return undefined;
  }

  /** Ends all sessions, here and in etcd. With `keepHolds`, those that hold a key are left to expire in etcd. */
  async close(reason: LockUnavailableError, keepHolds = false): Promise<void> {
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

  /** It may have ended while it was made. */
  #keep(session: EtcdSession): EtcdSession {
    this.#existing.add(session);
    session.keep();
    const stopWatching = this.watches.add(session.mark, BigInt(session.epoch), () => void session.verify());
    session.onEnd(() => {
      stopWatching();
      // Others may be notified later than this process that etcd has ended their sessions, too.
      if (session.endedByEtcd) this.#notBefore = systemClock.now() + SESSION_END_NOTICE;
      // etcd may keep it for a while longer: nobody has to wait for that.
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
      // It has no entries, and ends by itself.
      void this.#revoke(lease, UNUSED_TRIES);
      // etcd has created the lease, but its answer was lost, and with it the real time to live. Begin again with a new lease.
      if (isLeaseTaken(error)) return this.#grant(seconds);
      throw error;
    }
  }

  /** The entries before the lease, so that nobody takes it for the end of a process. */
  async #release({ lease, records }: EtcdSession): Promise<void> {
    await this.requests.each([...records.values()].map(({ name }) => remove(name))).catch(() => undefined);
    // Those who were woken look whose end it was: they must find that the session still exists.
    if (records.size > 0) await sleep(systemClock, LAST_LOOKS);
    await this.#revoke(lease);
  }

  /** Ends it for certain. Never rejects; gives up where the store is closed, or etcd refuses: it ends by itself then. */
  async #revoke(lease: string, tries = Infinity): Promise<void> {
    for (let left = tries; left > 0; left -= 1) {
      try {
        await this.requests.revokeLease(lease);
        return;
      } catch (error) {
        if (this.#closed || !(error as LockUnavailableError).retryable || isLeaseGone(error)) return;
      }
      await sleep(systemClock, REVOKE_PAUSE, { keepAlive: false });
    }
  }
}

/** Sends once what the store will send, so that a wrong password or a missing permission is found at start. @param timeout ms for all */
export async function probe(
  requests: EtcdRequests,
  names: EtcdNames,
  timeout: number,
  onTrouble: (cause: unknown) => void,
): Promise<void> {
  const until = performance.now() + timeout;
  const left = (): number => Math.max(1, until - performance.now());
  const lease = newLease();
  await requests.grantLease(lease, PROBE_TTL, timeout, onTrouble);
  try {
    const name = names.session(lease);
    await requests.txn({ success: [put(name, '', lease), get(name)] }, left());
    await checkVersion(requests, left());
  } finally {
    // Where this fails, it ends by itself.
    await requests.revokeLease(lease, left()).catch(() => undefined);
  }
}

/** etcd 3.2 ignores the range of a comparison, and would grant a held key again. etcd 3.3 cannot report the progress of a watch. */
async function checkVersion(requests: EtcdRequests, timeout: number): Promise<void> {
  let version: string;
  try {
    ({ version } = (await requests.ask((client, options) => client.maintenance.status(options), timeout)).reply);
  } catch (error) {
    // Only newer versions restrict the status to administrators.
    if ((error as LockUnavailableError).retryable) throw error;
    return;
  }
  if (!/^3\.[0-3]\./.test(version)) return;
  throw new LockUnavailableError(
    `etcd at ${requests.endpoints.address} has version ${version}, but locks need 3.4 or later. Upgrade etcd`,
    { retryable: false },
  );
}

function newLease(): string {
  return String(randomBytes(8).readBigUInt64BE() >> 1n);
}
