// The column `holders`, which lists the holders of a shared lock or of permits as JSON.
import type { HolderInfo, StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { LockStoreError } from '../../../core/errors/index.js';
import type { KeyRow } from './lock-table.js';

/** One holder of a shared lock or permit. Times are in ms, on the table's clock. */
export interface Holder {
  readonly owner: string;
  /** How many holders it allows, itself included. */
  readonly limit: number;
  readonly since: number;
  readonly until: number;
  readonly label: string;
}

type Row = Pick<KeyRow, 'now' | 'holders'>;

export function liveHolders(state: Row): Holder[] {
  if (state.holders === undefined) return [];
  let entries: [string, number, number, number, string][];
  try {
    entries = JSON.parse(state.holders) as typeof entries;
  } catch (cause) {
    throw new LockStoreError('the holders of a shared lock cannot be read: is the column "holders" too short?', {
      cause,
    });
  }
  return entries
    .map(([owner, limit, since, until, label]) => ({ owner, limit: limit || Infinity, since, until, label }))
    .filter(({ until }) => until > state.now);
}

export function formatHolders(holders: readonly Holder[]): string {
  return JSON.stringify(
    holders.map(({ owner, limit, since, until, label }) => [
      owner,
      limit === Infinity ? 0 : limit,
      since,
      until,
      label,
    ]),
  );
}

/**
 * Returns the holder to report to a waiter. For a shared row, `remaining` is the time until the first lease expires.
 */
export function holderOf(state: KeyRow): HolderInfo | undefined {
  if (state.owner === undefined) return undefined;
  const { label, remaining } = state;
  const holders = liveHolders(state);
  if (holders[0] === undefined) return { label, remaining };
  return { label: holders[0].label, remaining: Math.min(...holders.map(({ until }) => until)) - state.now };
}

/** Returns the inspection result for a row with several holders. */
export function inspectShared(state: Row, waiters: number | undefined): StoreInspection | undefined {
  const live = liveHolders(state);
  const holders = live.map(({ owner, label, since, until }): StoreHolder => ({
    ...{ owner, label },
    ...{ age: Math.max(0, state.now - since), remaining: until - state.now },
  }));
  return holders[0] && { ...holders[0], waiters, holders, limit: Math.min(...live.map(({ limit }) => limit)) };
}
