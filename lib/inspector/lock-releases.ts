import { Inject, Injectable } from '@nestjs/common';
import { holdersOf, type StoreHolder } from '../core/contract/index.js';
import type { Backend } from '../core/engine/backend/backend.js';
import { isLockError, LockErrorCode } from '../core/errors/index.js';
import { escapingLogger } from '../core/escaping-logger.js';
import {
  canonicalKey,
  CLAIM_PREFIX,
  MAX_KEY_LENGTH,
  typeable,
  unescaped,
  withoutNamespace,
} from '../core/keys/index.js';
import { toHolder } from '../core/runtime/inspection.js';
import { LockService } from '../lock.service.js';
import { acquisitionOf, type Reply } from './inspector-state.js';

/** The key as typed, and the acquisitions of the selected row. */
export interface ReleaseRequest {
  readonly store: string;
  readonly key: string;
  readonly acquisitions: readonly string[];
}

export type ReleaseOutcome =
  | 'released'
  /** Holders that have joined since keep the key. */
  | 'partly'
  /** The holders are gone, perhaps not through this request. */
  | 'ended'
  /** Nobody holds the typed key. */
  | 'free'
  /** The typed key has only other holders. */
  | 'other'
  /** The store failed before the release was sent. */
  | 'unsent'
  /** The store has not confirmed the release, which may still take effect. */
  | 'unknown';

interface Selected {
  readonly key: string;
  readonly holders: readonly (StoreHolder & { readonly owner: string })[];
  readonly hasOthers: boolean;
}

/** Evicts the holders that an operator has selected, and no others. */
@Injectable()
export class LockReleases {
  private readonly logger = escapingLogger('LockInspector');

  constructor(@Inject(LockService) private readonly locks: LockService) {}

  async release(request: ReleaseRequest, by: string): Promise<Reply<ReleaseOutcome>> {
    const backend = this.locks.runtime.backend({ store: request.store }, 'LockInspectorModule');
    const selected = await this.select(backend, request).catch(ifUnavailable('unsent'));
    if (typeof selected === 'string') return { outcome: selected };
    return { outcome: await this.evict(backend, selected, by), key: typeable(selected.key) };
  }

  private async evict(backend: Backend, selected: Selected, by: string): Promise<ReleaseOutcome> {
    const { runtime } = this.locks;
    const { key, hasOthers } = selected;
    const holders = selected.holders
      .map(toHolder)
      .map(({ holder = 'unknown', fencingToken = 'none' }) => `holder ${holder}, token ${fencingToken}`);
    // Logged first, because the release may succeed although its reply is lost.
    this.logger.warn(
      `${by} releases ${JSON.stringify(key)} (store "${backend.name}", ${holders.join('; ')}) at ${new Date().toISOString()}.`,
    );
    const owners = selected.holders.map(({ owner }) => owner);
    const released = await runtime.engine.admin.forceRelease(backend, key, owners).catch(ifUnavailable('unknown'));
    if (released === true) return hasOthers ? 'partly' : 'released';
    if (released === false) return 'ended';
    const now = await runtime.engine.admin.inspect(backend, key).catch(ifUnavailable('unknown'));
    if (now === 'unknown') return now;
    const remaining = new Set(holdersOf(now).map(({ owner }) => owner));
    return owners.some((owner) => remaining.has(owner)) ? 'unknown' : 'ended';
  }

  /** Trying several spellings is safe, because the acquisitions match only one key. */
  private async select(
    backend: Backend,
    { key: typed, acquisitions }: ReleaseRequest,
  ): Promise<Selected | 'free' | 'other'> {
    const named = new Set(acquisitions);
    let isHeld = false;
    for (const key of spellingsOf(typed, backend.store.description)) {
      const found = await this.locks.runtime.engine.admin.inspect(backend, key);
      if (found === undefined) continue;
      const all = holdersOf(found);
      const holders = all.flatMap(({ owner, ...holder }) =>
        owner !== undefined && named.has(acquisitionOf(backend.name, key, owner)) ? { owner, ...holder } : [],
      );
      if (holders.length > 0) return { key, holders, hasOthers: holders.length < all.length };
      isHeld = true;
    }
    return isHeld ? 'other' : 'free';
  }
}

/** A job's claim is no lock: its release could repeat a tick. */
export const isKey = (text: string): boolean =>
  text !== '' && text.length <= MAX_KEY_LENGTH && !text.startsWith(CLAIM_PREFIX);

/** Returns the keys that an operator can mean by a text. */
export function spellingsOf(typed: string, storeDescription?: string): string[] {
  const trimmed = typed.trim();
  const spellings = [typed, unescaped(trimmed), withoutNamespace(trimmed, storeDescription)];
  return [...new Set(spellings.filter(isKey).map(canonicalKey))];
}

function ifUnavailable<const T>(result: T): (error: unknown) => T {
  return (error) => {
    if (isLockError(error, LockErrorCode.Unavailable)) return result;
    throw error;
  };
}
