import { LockStoreError } from '../../../core/errors/index.js';
import { sleep, systemClock } from '../../../utils/clock.js';
import { blockersOf } from '../../common/holder-limit.js';
import type { Entered, EntryRequest, QueuePosition } from '../queue-dialect.js';
import { holderIn, type Entry } from '../queue-entry.js';
import { isLeaseGone } from './etcd-errors.js';
import { entryValue, limitOf, type EtcdNames } from './etcd-names.js';
import {
  created,
  empty,
  first,
  found,
  foundAll,
  get,
  lastBefore,
  MAX_TXN_OPERATIONS,
  modified,
  put,
  remove,
  type EtcdKeyValue,
  type EtcdTxnReply,
} from './etcd-protocol.js';
import { mayHaveBeenApplied, type EtcdRequests, type TimedReply } from './etcd-requests.js';
import { SESSION_END_NOTICE_MS, type EtcdEntryState, type EtcdSession, type EtcdSessions } from './etcd-sessions.js';

const MAX_ATTEMPTS = 20;

const FIRST: QueuePosition = { kind: 'first' };

/** Creates, polls and removes the queue entries of this process. */
export class EtcdEntries {
  constructor(
    private readonly requests: EtcdRequests,
    private readonly names: EtcdNames,
    private readonly sessions: EtcdSessions,
  ) {}

  async enter(session: EtcdSession, request: EntryRequest): Promise<Entered> {
    // A shared request must join the queue to learn whether it holds the key.
    if (request.mode.limit > 1 && !request.wait) request = { ...request, wait: true };
    const known = this.sessions.stateOf(request.owner);
    if (known && (known.session !== session || known.leaving)) await this.#remove(known);
    const state = session.add(request.owner, request.key, this.names);
    // Most keys are free, so the first attempt requires an empty queue. If it fails, a waiter appends its entry, and
    // any other caller finds the holder in the reply.
    let alone = true;
    for (let attempts = MAX_ATTEMPTS; attempts > 0; attempts -= 1) {
      request.signal.throwIfAborted();
      const reply = await this.#tryToEnter(request, state, alone);
      if (reply.succeeded) return this.#entered(request, state, reply.header.revision, found(reply, 1));
      const entered = alone && request.wait ? undefined : await this.#refused(request, state, reply);
      if (entered) return entered;
      alone = !request.wait;
    }
    throw new LockStoreError(`etcd: the queue changed during each of ${MAX_ATTEMPTS} attempts to join it`);
  }

  async poll(request: EntryRequest, entry: Entry): Promise<QueuePosition> {
    const { fence } = entry;
    const state = this.sessions.stateOf(request.owner);
    if (state?.entry?.fence !== fence) return { kind: 'gone' };
    const range = this.names.queue(request.key);
    const { limit } = request.mode;
    const sessions = state.aheadLeases.map((lease) => get(this.names.session(lease)));
    // `limit` entries suffice to block this one, so earlier ones are not read.
    const before = lastBefore(range, fence, limit);
    const { reply } = await this.requests.txn({ success: [get(state.name), first(range), before, ...sessions] });
    const own = found(reply, 0);
    if (own?.create_revision !== String(fence) || own.lease !== state.session.lease) return { kind: 'gone' };
    const ahead = foundAll(reply, 2).map((each) => ({ ...each, limit: limitOf(each) }));
    state.aheadLeases = [...new Set(ahead.map(({ lease }) => lease))].slice(0, MAX_TXN_OPERATIONS / 2);
    const blockers = blockersOf(ahead.reverse(), limit);
    if (blockers.length === 0) {
      if (sessions.every((_, index) => found(reply, 3 + index) !== undefined)) return FIRST;
      // The previous entry vanished with its session. Give its holder time to notice the loss.
      await sleep(systemClock, SESSION_END_NOTICE_MS);
      return this.poll(request, entry);
    }
    const holder = holderIn(found(reply, 1)?.value);
    return {
      kind: 'behind',
      ahead: blockers.map(({ key }) => String(key)),
      holder,
      seen: BigInt(reply.header.revision),
    };
  }

  leave(owner: string): Promise<boolean> {
    const state = this.sessions.stateOf(owner);
    // Without a state, the owner has never sent a request, or etcd has ended its session.
    return state ? this.#remove(state) : Promise.resolve(false);
  }

  /** Reports the holds whose entry was deleted as lost, and removes orphaned entries. */
  async check(session: EtcdSession): Promise<void> {
    const held = [...session.holds.values()];
    const { reply } = await this.requests.request((rpc, options) =>
      rpc.leaseTimeToLive({ ID: session.lease, keys: true }, options),
    );
    const existing = new Set(reply.keys.map(String));
    // The lease's key list may be stale, so it only selects the entries to read again.
    const suspects = held.filter(({ owner }) => {
      const state = session.states.get(owner);
      // A delayed enter request may have recreated a deleted entry under the same name.
      return state?.leaving === false && (state.maybeApplied || !existing.has(state.name));
    });
    const entries = await this.requests.each(suspects.map(({ entry }) => get(entry.id)));
    for (const [index, hold] of suspects.entries()) {
      // The lock may have been released during the request.
      const isHeld = session.holds.get(hold.owner) === hold && session.states.get(hold.owner)?.leaving === false;
      if (!isHeld || entries[index]?.create_revision === String(hold.fence)) continue;
      hold.lose(new Error('its entry was deleted from etcd by another client'));
    }
    for (const state of session.states.values()) {
      // The caller of a failed removal may have given up.
      if (state.removalPending) await this.#remove(state).catch(() => undefined);
    }
    existing.delete(session.marker);
    const unknown = [...existing].filter((name) => !session.uses(name));
    for (const entry of await this.requests.each(unknown.map(get))) {
      const ours = entry?.lease === session.lease && !session.uses(String(entry.key));
      if (ours) await this.requests.removeExactly(entry);
    }
  }

  async #remove(state: EtcdEntryState): Promise<boolean> {
    const { session, entry } = state;
    if (entry === undefined && !state.maybeApplied && state.openEntries === 0) {
      // No entry exists, and an etcd that is out of space would refuse the delete too.
      session.remove(state);
      return false;
    }
    const isConfirmed = entry !== undefined && !(state.maybeApplied && session.alive);
    const existed = await state.remove(async () => {
      state.openRemovals += 1;
      const removal = await (isConfirmed ? this.requests.remove(state.name) : this.#removeWithPending(state));
      // After a retry, the first attempt may still arrive.
      if (!removal.repeated) state.openRemovals -= 1;
      if (removal.reply || !removal.repeated || entry === undefined) return removal.reply;
      throw new LockStoreError(
        'etcd: a reply was lost, so it is unknown whether the lock was still held at its release',
      );
    });
    session.remove(state);
    return existed;
  }

  /**
   * Removes an entry and ends its epoch, so that etcd refuses an enter request that is still in flight. An epoch that
   * has ended is left alone, because each change makes all live requests start over.
   */
  async #removeWithPending(state: EtcdEntryState): Promise<Omit<TimedReply<boolean>, 'start'>> {
    const { session, name, entry, epoch } = state;
    const { marker, lease } = session;
    // Deletes by name, because a delayed request may have recreated the entry.
    const removal = [get(name), get(marker), remove(name)];
    const { reply, repeated } = await this.requests.txn({
      compare: [modified(marker, epoch)],
      success: [...removal, put(marker, '', lease)],
      failure: removal,
    });
    const [removed, stored] = [found(reply, 0), found(reply, 1)];
    if (stored === undefined) {
      session.endByEtcd();
      return { reply: false, repeated: false };
    }
    session.raiseEpoch(reply.succeeded ? reply.header.revision : stored.mod_revision);
    return { reply: entry ? removed?.create_revision === String(entry.fence) : removed !== undefined, repeated };
  }

  /**
   * Sends an idempotent enter request: the owner gets at most one entry, and none once the epoch has changed. With
   * `alone`, it enters only an empty queue.
   */
  async #tryToEnter(request: EntryRequest, state: EtcdEntryState, alone: boolean): Promise<EtcdTxnReply> {
    const { session, name } = state;
    const range = this.names.queue(request.key);
    const entry = put(name, entryValue(request), session.lease);
    state.epoch = session.epoch;
    const current = modified(session.marker, state.epoch);
    const others = [get(name), get(session.marker), first(range)];
    const txn = alone
      ? { compare: [current, empty(range)], success: [entry], failure: request.wait ? [] : others }
      : { compare: [current, created(name, '0')], success: [entry, first(range)], failure: others };
    state.openEntries += 1;
    try {
      const { reply, repeated } = await this.requests.txn(txn);
      state.maybeApplied ||= repeated;
      return reply;
    } catch (error) {
      state.maybeApplied ||= mayHaveBeenApplied(error);
      if (isLeaseGone(error)) session.endByEtcd();
      throw error;
    } finally {
      state.openEntries -= 1;
    }
  }

  async #entered(
    request: EntryRequest,
    state: EtcdEntryState,
    revision: string,
    ahead?: EtcdKeyValue,
  ): Promise<Entered> {
    const entry = { id: state.name, fence: BigInt(revision) };
    state.entry = entry;
    const position = !ahead || ahead.create_revision === revision ? FIRST : await this.poll(request, entry);
    return { entry, position };
  }

  /** Handles a failed comparison. Returns `undefined` if the request should be retried. */
  async #refused(request: EntryRequest, state: EtcdEntryState, reply: EtcdTxnReply): Promise<Entered | undefined> {
    const { session } = state;
    const own = found(reply, 0);
    const epoch = found(reply, 1)?.mod_revision ?? '0';
    if (BigInt(epoch) < BigInt(state.epoch)) {
      // The session's epoch never decreases, so none of its requests could succeed again.
      session.endByEtcd();
      throw new LockStoreError('etcd: the session was deleted, or restored from a snapshot');
    }
    session.raiseEpoch(epoch);
    const holder = found(reply, 2);
    if (own === undefined) {
      if (request.wait || holder === undefined) return undefined;
      // An earlier attempt may still be applied.
      if (state.maybeApplied) await this.#remove(state);
      else session.remove(state);
      return { entry: undefined, holder: holderIn(holder.value) };
    }
    if (own.lease === session.lease) return this.#entered(request, state, own.create_revision, holder);
    // The entry belongs to an old session, and may vanish at any moment.
    await this.requests.removeExactly(own);
    return undefined;
  }
}
