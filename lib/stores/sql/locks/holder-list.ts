// The column `holders`, which lists the holders of a shared lock or of permits as JSON.
import { randomBytes } from 'node:crypto';
import type { HolderInfo, StoreHolder, StoreInspection } from '../../../core/contract/index.js';
import { parseJson } from '../../../utils/parse-json.js';
import type { KeyRow } from './lock-table.js';

/** Times are in ms, on the table's clock. */
export interface Holder {
  readonly owner: string;
  readonly limit: number;
  readonly since: number;
  readonly until: number;
  readonly label: string;
  /** An entry that is not understood, which is written back unchanged. */
  readonly entry?: unknown;
}

type Row = Pick<KeyRow, 'now' | 'holders' | 'label' | 'remaining'>;

/** A limit of 0 stands for no limit. */
type Entry = readonly [owner: string, limit: number, since: number, until: number, label: string];

const isEntry = (value: unknown): value is Entry =>
  Array.isArray(value) && value.map((field) => typeof field).join() === 'string,number,number,number,string';

/** Matches an entry up to its label, on a server. Avoids backslashes, whose meaning in SQL depends on a setting. */
export const ENTRY_START = '^[^{"] *"[^",]*"(, *[0-9.]+){3}, *"';

/** An entry of a later release counts as an exclusive holder until the row expires. */
export function liveHolders({ now, holders, label, remaining }: Row): Holder[] {
  if (holders === undefined) return [];
  return entriesOf(holders)
    .map((entry, index): Holder => {
      if (!isEntry(entry))
        return { owner: `unknown-${index}`, limit: 1, since: now, until: now + remaining, label, entry };
      const [owner, limit, since, until, ownLabel] = entry;
      return { owner, limit: limit || Infinity, since, until, label: ownLabel };
    })
    .filter(({ until }) => until > now);
}

function entriesOf(holders: string): unknown[] {
  const entries = parseJson(holders);
  return Array.isArray(entries) && entries.length > 0 ? entries : [holders];
}

/** Creates the owner of a shared row. Each write needs a new one, because 0.1.0 compares it to swap the row. */
export const newVersion = (): string => randomBytes(16).toString('hex');

export const storedLimit = (limit: number): number => (limit === Infinity ? 0 : limit);

export function formatHolders(holders: readonly Holder[]): string {
  return JSON.stringify(
    holders.map(({ owner, limit, since, until, label, entry }) =>
      entry === undefined ? [owner, storedLimit(limit), since, until, label] : entry,
    ),
  );
}

/** Returns the holder to report to a waiter. For a shared row, `remaining` is that of the first lease to expire. */
export function holderOf(state: KeyRow): HolderInfo | undefined {
  if (state.owner === undefined) return undefined;
  const { owner, label, remaining } = state;
  const holders = liveHolders(state);
  if (holders[0] === undefined) return { owner: state.holders === undefined ? owner : undefined, label, remaining };
  return { label: holders[0].label, remaining: Math.min(...holders.map(({ until }) => until)) - state.now };
}

export function inspectShared(state: Row, waiters: number | undefined): StoreInspection | undefined {
  const live = liveHolders(state);
  const holders = live.map(({ owner, label, since, until, entry }): StoreHolder => ({
    ...{ owner: entry === undefined ? owner : undefined, label },
    ...{ age: Math.max(0, state.now - since), remaining: until - state.now },
  }));
  return holders[0] && { ...holders[0], waiters, holders, limit: Math.min(...live.map(({ limit }) => limit)) };
}
