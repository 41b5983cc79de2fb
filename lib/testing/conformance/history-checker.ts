/** An event of a lock, as recorded by its holder. */
export interface HistoryEvent {
  /** The holder, different for each that may run at the same time: `pid:worker`. */
  readonly process: string;
  readonly key: string;
  /** The fencing token of the hold. */
  readonly token: bigint;
  /** `acquired`: recorded after the grant. `released`: recorded before the release. `lost`: the holder noticed the loss, and stopped. */
  readonly type: 'acquired' | 'released' | 'lost';
  /** In ns, on a clock that all processes share: `process.hrtime.bigint()` on one host. */
  readonly at: bigint;
  /** With `acquired`: how many may hold the key while this holder is one of them. Default 1; `Infinity` for `mode: 'shared'`. */
  readonly limit?: number | undefined;
  /** Until when the lock was certain, on the same clock. The hold has ended then, also where its end was recorded later. */
  readonly validUntil?: bigint | undefined;
}

/** One hold, put together from its events. */
export interface RecordedHold {
  readonly process: string;
  readonly key: string;
  readonly token: bigint;
  /** ns */
  readonly from: bigint;
  /** ns; `undefined` when no end is known. */
  readonly to: bigint | undefined;
  /** How many holders it allows, itself included. */
  readonly limit: number;
}

/** A holder of a key that it should not have had yet: with the one of those before it that held it for the longest time. */
export interface Overlap {
  readonly key: string;
  readonly first: RecordedHold;
  readonly second: RecordedHold;
  /** For how long, in ns, or `undefined` when neither end is known. */
  readonly duration: bigint | undefined;
}

/** A hold whose token is not larger than that of an earlier hold of the same key. */
export interface FenceViolation {
  readonly key: string;
  readonly earlier: RecordedHold;
  readonly later: RecordedHold;
}

/** What {@link checkHistory} found. */
export interface HistoryReport {
  /** Whether nothing is wrong. */
  readonly ok: boolean;
  /** All holds, ordered by when they began. */
  readonly holds: readonly RecordedHold[];
  readonly overlaps: readonly Overlap[];
  readonly fenceViolations: readonly FenceViolation[];
}

/** Collects events and checks them at the end. */
export interface HistoryChecker {
  record(event: HistoryEvent): void;
  /** @see checkHistory */
  check(): HistoryReport;
}

/** For holds of one process. Of several, let each write its events to a file and give them all to {@link checkHistory}. */
export function createHistoryChecker(): HistoryChecker {
  const events: HistoryEvent[] = [];
  return { record: (event) => void events.push(event), check: () => checkHistory(events) };
}

/**
 * Looks for more holders of one key at the same time than each of them allows, which is one unless its `limit` says otherwise, and for a fencing
 * token that is not larger than that of every earlier hold that excludes it.
 *
 * A hold lasts from `acquired` to its `released` or `lost`, or to the `validUntil` of that event if it is earlier. Without an end, the
 * `validUntil` of `acquired` counts, and without that the hold lasts for ever: record a `lost` event for each hold of a process that you end.
 *
 * @param events in any order
 */
export function checkHistory(events: Iterable<HistoryEvent>): HistoryReport {
  const holds = [...holdsOf(events)].sort((a, b) => compare(a.from, b.from));
  const overlaps: Overlap[] = [];
  const fenceViolations: FenceViolation[] = [];
  const keys = new Map<string, KeyHistory>();
  for (const hold of holds) {
    const history = keys.get(hold.key) ?? { active: [], highest: undefined, highestExclusive: undefined };
    keys.set(hold.key, history);
    const active = history.active.filter(({ to }) => to === undefined || to > hold.from);
    const [first] = active.toSorted((a, b) => Number(endsLater(b, a)) - Number(endsLater(a, b)));
    if (first && active.length >= Math.min(hold.limit, ...active.map(({ limit }) => limit))) {
      overlaps.push(overlapOf(first, hold));
    }
    // Of two that may hold the key together nobody knows which was granted first.
    const highest = hold.limit === 1 ? history.highest : history.highestExclusive;
    if (highest && highest.token >= hold.token) fenceViolations.push({ key: hold.key, earlier: highest, later: hold });
    if (!history.highest || hold.token > history.highest.token) history.highest = hold;
    if (hold.limit === 1 && hold.token > (history.highestExclusive?.token ?? -1n)) history.highestExclusive = hold;
    history.active = [...active, hold];
  }
  return { ok: overlaps.length === 0 && fenceViolations.length === 0, holds, overlaps, fenceViolations };
}

/** What is remembered of the holds of a key. */
interface KeyHistory {
  /** Those that had not ended yet. */
  active: RecordedHold[];
  /** By its token. */
  highest: RecordedHold | undefined;
  highestExclusive: RecordedHold | undefined;
}

function* holdsOf(events: Iterable<HistoryEvent>): Generator<RecordedHold> {
  const byHold = new Map<string, HistoryEvent[]>();
  for (const event of events) {
    const id = JSON.stringify([event.process, event.key, String(event.token)]);
    byHold.set(id, [...(byHold.get(id) ?? []), event]);
  }
  for (const group of byHold.values()) yield* pair(group.sort(inOrder));
}

/** The holds of one process, key and token: more than one only when a token was used twice. */
function* pair(events: readonly HistoryEvent[]): Generator<RecordedHold> {
  for (const [index, event] of events.entries()) {
    if (event.type !== 'acquired') continue;
    const next = events[index + 1];
    const end = next?.type === 'acquired' ? undefined : next;
    const to = end === undefined ? event.validUntil : earliest(end.at, end.validUntil);
    if (to !== undefined && to <= event.at) continue;
    const { process, key, token, at, limit = 1 } = event;
    yield { process, key, token, from: at, to, limit };
  }
}

// An end may carry the same time as its beginning.
function inOrder(a: HistoryEvent, b: HistoryEvent): number {
  return compare(a.at, b.at) || Number(b.type === 'acquired') - Number(a.type === 'acquired');
}

function overlapOf(first: RecordedHold, second: RecordedHold): Overlap {
  const end = earliest(first.to, second.to);
  return { key: first.key, first, second, duration: end === undefined ? undefined : end - second.from };
}

function endsLater(a: RecordedHold, b: RecordedHold): boolean {
  return b.to !== undefined && (a.to === undefined || a.to > b.to);
}

function earliest(a: bigint | undefined, b: bigint | undefined): bigint | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  return a < b ? a : b;
}

function compare(a: bigint, b: bigint): number {
  return a < b ? -1 : Number(a > b);
}
