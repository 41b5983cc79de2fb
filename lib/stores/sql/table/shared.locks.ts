import { randomBytes } from 'node:crypto';
import type { AcquireRequest, HolderInfo, StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { LockUnavailableError } from '../../../core/errors/index.js';
import { hasRoom } from '../../shared/holder-limit.js';
import type { Lease } from '../../shared/lease.hold.js';
import type { Claim, ClaimResult, KeyState, LockTable, Renewals } from './lock.table.js';

/** One of the owners that have a key together. Times are ms on the table's clock. */
interface Holder {
  readonly owner: string;
  /** How many holders it allows, itself included. */
  readonly limit: number;
  readonly since: number;
  readonly until: number;
  readonly label: string;
}

type Row = Pick<KeyState, 'now' | 'owner' | 'label'>;
type SharedClaim = Claim & Pick<AcquireRequest, 'mode'>;

// No owner token has it.
const MARK = '*';

/** Whether a row of the lock table is held by several owners. */
export function isSharedRow({ owner }: { readonly owner?: string | undefined }): boolean {
  return owner?.startsWith(MARK) ?? false;
}

/** Whom a waiting caller sees. A permit may become free when the first lease ends. */
export function holderOf(state: Row & Pick<KeyState, 'remaining'>): HolderInfo | undefined {
  if (state.owner === undefined) return undefined;
  const { label, remaining } = state;
  const holders = isSharedRow(state) ? liveHolders(state) : [];
  if (holders[0] === undefined) return { label, remaining };
  return { label: holders[0].label, remaining: Math.min(...holders.map(({ until }) => until)) - state.now };
}

/** What an inspection shows of a row that several owners have. */
export function inspectShared(state: Row, waiters: number | undefined): StoreInspection | undefined {
  const live = liveHolders(state);
  const holders = live.map(({ owner, label, since, until }): StoreHolder => ({
    ...{ owner, label },
    ...{ age: Math.max(0, state.now - since), remaining: until - state.now },
  }));
  return holders[0] && { ...holders[0], waiters, holders, limit: Math.min(...live.map(({ limit }) => limit)) };
}

/**
 * Locks that several owners may have together, by the rule of the contract's `LockMode`, in a table that knows one owner a row.
 *
 * Their row belongs to an owner `*…`, whom everybody else takes for another, lasts as long as the last of their leases, and has all holders in
 * its label. It is changed by compare-and-swap: each change gives it a new owner, and only succeeds while the owner is still the one that was read.
 */
export class SharedLocks {
  /** The last change of each key that is made in turn. */
  readonly #turns = new Map<string, Promise<unknown>>();

  constructor(private readonly table: LockTable) {}

  /** One try. @param ticketLife where the owner waits: ms that its ticket lives */
  claim(claim: SharedClaim, ticketLife: number | undefined): Promise<ClaimResult> {
    return this.#untilWritten(claim.key, () => this.#claim(claim, ticketLife));
  }

  /** Whether the owner was still one of the holders. */
  async release(key: string, owner: string): Promise<boolean> {
    const found = await this.#change(key, [{ owner }], () => undefined);
    return found.length > 0;
  }

  /** Extends the leases that are still live. Rejects only if that fails for every key. */
  async renew(leases: readonly Lease[]): Promise<Renewals> {
    const keys = new Map<string, Lease[]>(leases.map(({ key }) => [key, []]));
    for (const lease of leases) keys.get(lease.key)?.push(lease);
    const renewals = new Map<string, 'renewed' | 'unknown'>();
    const errors: unknown[] = [];
    await Promise.all(
      [...keys].map(async ([key, ofKey]) => {
        try {
          const owners = await this.#change(key, ofKey, (holder, now, { ttl }) => ({ ...holder, until: now + ttl }));
          for (const owner of owners) renewals.set(owner, 'renewed');
        } catch (error) {
          errors.push(error);
          for (const { owner } of ofKey) renewals.set(owner, 'unknown');
        }
      }),
    );
    if (errors.length > 0 && errors.length === keys.size) throw errors[0];
    return renewals;
  }

  /** `undefined`: another change came first. @param newTicket whether the ticket was written just now */
  async #claim(
    claim: SharedClaim,
    ticketLife: number | undefined,
    newTicket = false,
  ): Promise<ClaimResult | undefined> {
    const { key, owner, label, ttl, mode } = claim;
    const { limit } = mode;
    const start = performance.now();
    const state = await this.table.look(key, owner);
    const holders = liveHolders(state);
    const mine = holders.find((holder) => holder.owner === owner);
    const others = holders.filter((holder) => holder !== mine);
    const isOpen = state.owner === undefined || isSharedRow(state);
    if (mine || (isOpen && state.ahead === 0 && hasRoom(others, limit))) {
      const { now } = state;
      const me = { owner, limit, since: mine?.since ?? now, until: now + ttl, label };
      const fence = await this.#write(key, state, [...others, me], owner);
      if (fence === undefined) return undefined;
      // Leaves the queue, so that the next in it may join as well.
      if (state.ticket !== undefined) await this.table.abandon(key, owner);
      return { granted: true, start, fence };
    }
    if (ticketLife !== undefined && (state.ticket === undefined || state.ticket < ticketLife / 2)) {
      await this.table.enqueue(key, owner, ticketLife);
      // What was free before the ticket was written may be so still, and its release has woken nobody.
      if (state.ticket === undefined && !newTicket) return this.#claim(claim, ticketLife, true);
    }
    return { granted: false, holder: holderOf(state), ahead: state.ahead, newTicket };
  }

  /** Changes those of some owners that are still holders. @returns their owners */
  #change<L extends { readonly owner: string }>(
    key: string,
    leases: readonly L[],
    change: (holder: Holder, now: number, lease: L) => Holder | undefined,
  ): Promise<string[]> {
    const asked = new Map(leases.map((lease) => [lease.owner, lease]));
    const caller = leases[0]?.owner ?? '';
    return this.#untilWritten(key, async () => {
      const state = await this.table.look(key, caller);
      const holders = liveHolders(state);
      const found = holders.flatMap(({ owner }) => (asked.has(owner) ? owner : []));
      if (found.length === 0) return found;
      const changed = holders.flatMap((holder) => {
        const lease = asked.get(holder.owner);
        return lease === undefined ? holder : (change(holder, state.now, lease) ?? []);
      });
      const isWritten =
        changed.length === 0
          ? await this.table.release(key, state.owner ?? '')
          : (await this.#write(key, state, changed, caller)) !== undefined;
      return isWritten ? found : undefined;
    });
  }

  /**
   * Tries a change until no other comes first. From the second try on those of one process are made in turn: many at once would go on undoing one
   * another. An error ends all that wait for their turn, so that a dead server costs them one timeout.
   *
   * @param change gives `undefined` when another came first
   */
  async #untilWritten<T>(key: string, change: () => Promise<T | undefined>): Promise<T> {
    const done = await change();
    if (done !== undefined) return done;
    const turn = (this.#turns.get(key) ?? Promise.resolve()).then(async () => {
      for (;;) {
        const done = await change();
        if (done !== undefined) return done;
      }
    });
    this.#turns.set(key, turn);
    try {
      return await turn;
    } finally {
      if (this.#turns.get(key) === turn) this.#turns.delete(key);
    }
  }

  /** @param caller see {@link LockTable.replace} */
  #write(
    key: string,
    { owner, now }: KeyState,
    holders: readonly Holder[],
    caller: string,
  ): Promise<bigint | undefined> {
    const label = JSON.stringify(
      holders.map(({ owner, limit, since, until, label }) => [
        owner,
        limit === Infinity ? 0 : limit,
        since,
        until,
        label,
      ]),
    );
    const ttl = Math.max(...holders.map(({ until }) => until)) - now;
    const next = { key, owner: MARK + randomBytes(16).toString('hex').slice(1), label, ttl };
    return this.table.replace(owner, next, caller);
  }
}

function liveHolders(state: Row): Holder[] {
  if (!isSharedRow(state)) return [];
  let entries: [string, number, number, number, string][];
  try {
    entries = JSON.parse(state.label) as typeof entries;
  } catch (cause) {
    throw new LockUnavailableError('the holders of a shared lock cannot be read: is the column "label" too short?', {
      cause,
    });
  }
  return entries
    .map(([owner, limit, since, until, label]) => ({ owner, limit: limit || Infinity, since, until, label }))
    .filter(({ until }) => until > state.now);
}
