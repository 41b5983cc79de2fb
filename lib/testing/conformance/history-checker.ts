/** An event of a lock, as recorded by its holder. */
export interface HistoryEvent {
  /** The holder's identifier, such as `pid:worker`. Holders that can run concurrently need different ones. */
  readonly process: string;
  readonly key: string;
  /** The fencing token of the hold. */
  readonly token: bigint;
  /**
   * Record `acquired` after the acquisition, `released` before the release, and `lost` when the holder has noticed the
   * loss and stopped.
   */
  readonly type: 'acquired' | 'released' | 'lost';
  /** The time in nanoseconds, on a clock that all processes share, such as `process.hrtime.bigint()` on one host. */
  readonly at: bigint;
  /**
   * For `acquired`: the maximum number of concurrent holders, including this one. Default 1; `Infinity` for `mode:
   * 'shared'`.
   */
  readonly limit?: number | undefined;
  /**
   * The end of the lock's validity, on the same clock as `at`. The hold counts as ended then, even if its end was
   * recorded later.
   */
  readonly validUntil?: bigint | undefined;
}

/** One hold, reconstructed from its events. */
export interface RecordedHold {
  readonly process: string;
  readonly key: string;
  readonly token: bigint;
  /** The start time in nanoseconds. */
  readonly from: bigint;
  /** The end time in nanoseconds, or `undefined` if it is unknown. */
  readonly to: bigint | undefined;
  /** The maximum number of concurrent holders, including this one. */
  readonly limit: number;
}

/**
 * A violation of mutual exclusion: `second` began while the key was at its limit. `first` is the active hold that ended
 * last.
 */
export interface Overlap {
  readonly key: string;
  readonly first: RecordedHold;
  readonly second: RecordedHold;
  /** The length of the overlap in nanoseconds, or `undefined` if neither hold has a known end. */
  readonly duration: bigint | undefined;
}

/** A hold whose token is not larger than that of an earlier hold of the same key. */
export interface FenceViolation {
  readonly key: string;
  readonly earlier: RecordedHold;
  readonly later: RecordedHold;
}

/** The result of {@link checkHistory}. */
export interface HistoryReport {
  /** Whether there are no overlaps and no fence violations. */
  readonly ok: boolean;
  /** All holds, ordered by start time. */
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

/**
 * Creates a checker for the holds of one process. With several processes, write the events of each to a file and pass
 * them all to {@link checkHistory}.
 */
export function createHistoryChecker(): HistoryChecker {
  const events: HistoryEvent[] = [];
  return { record: (event) => void events.push(event), check: () => checkHistory(events) };
}

/**
 * Checks a history for overlaps (more concurrent holders of a key than their `limit` allows) and fence violations (a
 * token that is not larger than that of an earlier, conflicting hold).
 *
 * A hold lasts from `acquired` to `released` or `lost`, or to that event's `validUntil` if it is earlier. Without an
 * end event it lasts until the `validUntil` of `acquired`, or else forever, so record `lost` for each hold of a process
 * that you kill.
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
    // The grant order of holders that can share the key is unknown, so they are compared only with exclusive holds.
    const highest = hold.limit === 1 ? history.highest : history.highestExclusive;
    if (highest && highest.token >= hold.token) fenceViolations.push({ key: hold.key, earlier: highest, later: hold });
    if (!history.highest || hold.token > history.highest.token) history.highest = hold;
    if (hold.limit === 1 && hold.token > (history.highestExclusive?.token ?? -1n)) history.highestExclusive = hold;
    history.active = [...active, hold];
  }
  return { ok: overlaps.length === 0 && fenceViolations.length === 0, holds, overlaps, fenceViolations };
}

/** The state of one key while the history is scanned. */
interface KeyHistory {
  /** The holds that have not ended at this point of the scan. */
  active: RecordedHold[];
  /** The hold with the largest token so far. */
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

/** Pairs the events of one process, key and token into holds. There are several only if a token was reused. */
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

// A hold may start and end at the same timestamp; `acquired` then sorts first.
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
