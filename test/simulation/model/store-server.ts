import type { Timeline } from './timeline.js';

/** How long a queue entry, or a key reserved for it, lasts without a poll. */
const QUEUE_ENTRY_TTL_MS = 1_500;

export interface Applicant {
  readonly key: string;
  readonly owner: string;
  readonly process: string;
  readonly label: string;
  readonly limit: number;
}

/** One owner's hold on one key, as the store sees it. */
export interface Grant extends Applicant {
  readonly fence: bigint;
  readonly grantedAt: number;
  /** The end of the lease, or the time of the release. `forceRelease()` leaves it unchanged. */
  expiresAt: number;
  /** Whether `forceRelease()` has taken the key from this owner, who cannot know that at once. */
  revoked: boolean;
}

interface QueueEntry {
  readonly applicant: Applicant;
  notify: () => void;
  expiresAt: number;
}

/** The state of the store, against which the beliefs of the processes are checked. Each method is atomic. */
export class StoreServer {
  /** Every grant of the run, including those that have ended. */
  readonly grants: Grant[] = [];
  /** The readable name of each owner token. */
  readonly ownerNames = new Map<string, string>();
  #holders: Grant[] = [];
  #queue: QueueEntry[] = [];

  constructor(private readonly timeline: Timeline) {}

  tokenOf(name: string): string | undefined {
    for (const [token, each] of this.ownerNames) if (each === name) return token;
    return undefined;
  }

  /** Returns everyone who holds or waits for a key. */
  occupants(): Applicant[] {
    this.#advance();
    return [...this.#holders, ...this.#queue.map(({ applicant }) => applicant)];
  }

  holdersOf(key: string): Grant[] {
    this.#advance();
    return this.#holders.filter((grant) => grant.key === key);
  }

  /** Grants the key, or sets the lease of an owner who has it. With `notify`, a refused owner joins the queue. */
  acquire(applicant: Applicant, ttl: number, notify?: () => void): Grant | undefined {
    const existing = this.renew(applicant.owner, ttl);
    if (existing !== undefined) return existing;
    const waiters = this.#queue.filter((entry) => entry.applicant.key === applicant.key);
    if (waiters.length === 0 && this.#hasRoomFor(applicant)) return this.#grant(applicant, ttl);
    if (notify === undefined) return undefined;

    const entry = { applicant, notify, expiresAt: this.timeline.now + QUEUE_ENTRY_TTL_MS };
    const previous = waiters.find((waiter) => waiter.applicant.owner === applicant.owner);
    if (previous === undefined) {
      this.#queue.push(entry);
      this.#log(applicant, 'queued');
    } else {
      Object.assign(previous, entry);
    }
    return undefined;
  }

  /** Sets the lease to `ttl` from now, which may shorten it. */
  renew(owner: string, ttl: number): Grant | undefined {
    this.#advance();
    const grant = this.#holders.find((holder) => holder.owner === owner);
    if (grant === undefined) return undefined;
    grant.expiresAt = this.timeline.now + ttl;
    this.#log(grant, `renewed until ${grant.expiresAt}`);
    return grant;
  }

  /** Renews every grant of a process, including those that it does not know of, and returns them. */
  heartbeat(process: string, ttl: number): Grant[] {
    this.#advance();
    const grants = this.#holders.filter((holder) => holder.process === process);
    for (const grant of grants) grant.expiresAt = this.timeline.now + ttl;
    return grants;
  }

  /** Removes an owner from the holders and the queue, and returns whether it was a holder. */
  release(owner: string): boolean {
    this.#advance();
    const grant = this.#holders.find((holder) => holder.owner === owner);
    if (grant !== undefined) {
      grant.expiresAt = this.timeline.now;
      this.#log(grant, 'released');
    }
    this.#queue = this.#queue.filter(({ applicant }) => applicant.owner !== owner);
    this.#advance();
    return grant !== undefined;
  }

  /** Replaces a holder ahead of the queue. */
  transfer(from: string, applicant: Applicant, ttl: number): Grant | undefined {
    const previous = this.holdersOf(applicant.key).find(({ owner }) => owner === from);
    if (previous === undefined) return undefined;
    previous.expiresAt = this.timeline.now;
    this.#log(previous, 'transferred');
    return this.#grant(applicant, ttl);
  }

  forceRelease(key: string, owner?: string): boolean {
    const holders = this.holdersOf(key).filter((grant) => (owner ?? grant.owner) === grant.owner);
    for (const grant of holders) {
      grant.revoked = true;
      this.#log(grant, 'revoked');
    }
    this.#holders = this.#holders.filter((grant) => !holders.includes(grant));
    this.#advance();
    return holders.length > 0;
  }

  /** Drops what has expired, and reserves free keys for the waiters at the front. */
  #advance(): void {
    const { now } = this.timeline;
    this.#holders = this.#holders.filter(({ expiresAt }) => expiresAt > now);
    const blocked: QueueEntry[] = [];
    for (const entry of this.#queue) {
      if (entry.expiresAt <= now) continue;
      const isFirst = !blocked.some(({ applicant }) => applicant.key === entry.applicant.key);
      if (isFirst && this.#hasRoomFor(entry.applicant)) {
        this.#grant(entry.applicant, QUEUE_ENTRY_TTL_MS);
        entry.notify();
      } else {
        blocked.push(entry);
      }
    }
    this.#queue = blocked;
  }

  #hasRoomFor(applicant: Applicant): boolean {
    const holders = [applicant, ...this.#holders.filter(({ key }) => key === applicant.key)];
    return holders.every(
      ({ limit }) => holders.length <= limit && (limit === Infinity) === (applicant.limit === Infinity),
    );
  }

  #grant(applicant: Applicant, ttl: number): Grant {
    const { now } = this.timeline;
    const fence = BigInt(this.grants.length + 1);
    // A delayed request can win the key again for an owner who still relies on the revoked grant.
    const revoked = this.grants.some((earlier) => earlier.revoked && earlier.owner === applicant.owner);
    const grant = { ...applicant, fence, revoked, grantedAt: now, expiresAt: now + ttl };
    this.grants.push(grant);
    this.#holders.push(grant);
    const label = grant.label === grant.process ? '' : `, label ${grant.label}`;
    this.#log(grant, `granted until ${grant.expiresAt}, fence ${fence}${label}`);
    return grant;
  }

  #log({ key, owner }: Applicant, event: string): void {
    this.timeline.log('store', `${key}: ${owner} ${event}`);
  }
}
