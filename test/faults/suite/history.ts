import { closeSync, openSync, readFileSync, writeSync } from 'node:fs';
import type { Interval } from '../../support/checkers.js';

/** What a fault does to a store, beyond delaying it and closing its connections. */
export type Effect =
  /** The store forgets writes that it has confirmed. */
  | 'data loss'
  /** A documented defect of this version of the server ends locks early. */
  | 'server defect';

export interface Fault {
  readonly name: string;
  readonly effect?: Effect | undefined;
  readonly from: number;
  readonly to: number;
}

export interface Acquired {
  readonly type: 'acquired';
  /** Unique within the run. */
  readonly id: string;
  readonly worker: string;
  readonly caller: number;
  readonly key: string;
  /** `'0'` if the store has no tokens. */
  readonly token: string;
  /** `null` for a shared lock. */
  readonly limit: number | null;
  /** The store cannot have granted the lock before this time. */
  readonly requestedAt: number;
  readonly at: number;
  /** The end of the first lease. */
  readonly validUntil: number;
}

/** One line of a history. Times are in ms since the start of the run. */
export type HistoryEntry =
  | Acquired
  | { readonly type: 'released' | 'lost'; readonly id: string; readonly at: number }
  | {
      readonly type: 'refused';
      readonly worker: string;
      readonly key: string;
      readonly error: string;
      readonly at: number;
    }
  | { readonly type: 'started' | 'killed'; readonly worker: string; readonly at: number }
  | {
      readonly type: 'arrived';
      readonly id: string;
      readonly worker: string;
      readonly kind: string;
      readonly at: number;
    }
  | { readonly type: 'succeeded'; readonly id: string; readonly at: number }
  | {
      readonly type: 'gauge';
      readonly gauge: string;
      /** `null` if the server did not report. */
      readonly count: number | null;
      /** For all workers together. */
      readonly limit: number;
      readonly at: number;
    }
  | ({ readonly type: 'fault' } & Fault);

export interface Hold extends Interval, Pick<Acquired, 'id' | 'worker' | 'caller' | 'requestedAt'> {
  readonly outcome: 'released' | 'lost' | 'killed';
}

export interface Recorder {
  /** Returns the ms since the start of the run, on a clock that all its processes share. */
  now(): number;
  record(entry: HistoryEntry): void;
}

const monotonicTime = (): number => Number(process.hrtime.bigint()) / 1e6;

/** A file of JSON lines, to which all processes of a run append. Writes are synchronous, so that SIGKILL loses none. */
export class HistoryFile implements Recorder {
  readonly #writer: number;
  readonly #reader: number;
  readonly #entries: HistoryEntry[] = [];
  #unparsed = '';

  constructor(
    readonly path: string,
    readonly origin = monotonicTime(),
  ) {
    this.#writer = openSync(path, 'a');
    this.#reader = openSync(path, 'r');
  }

  now(): number {
    return monotonicTime() - this.origin;
  }

  record(entry: HistoryEntry): void {
    writeSync(this.#writer, `${JSON.stringify(entry)}\n`);
  }

  /** Returns all entries so far. */
  read(): readonly HistoryEntry[] {
    const lines = (this.#unparsed + readFileSync(this.#reader, 'latin1')).split('\n');
    this.#unparsed = lines.pop()!;
    for (const line of lines) this.#entries.push(JSON.parse(line) as HistoryEntry);
    return this.#entries;
  }

  close(): void {
    closeSync(this.#writer);
    closeSync(this.#reader);
  }
}

/** Pairs each acquisition with its end. Without one, a hold ends with its first lease, or earlier with its process. */
export function holdsOf(history: readonly HistoryEntry[]): Hold[] {
  const ends = new Map<string, { readonly type: Hold['outcome']; readonly at: number }>();
  const deaths = new Map<string, number>();
  for (const entry of history) {
    if (entry.type === 'released' || entry.type === 'lost') ends.set(entry.id, entry);
    if (entry.type === 'killed') deaths.set(entry.worker, entry.at);
  }
  return history
    .filter((entry) => entry.type === 'acquired')
    .map(({ id, worker, caller, key, token, limit, requestedAt, at, validUntil }) => {
      const end = ends.get(id);
      const to = end?.at ?? Math.min(validUntil, deaths.get(worker) ?? Infinity);
      const hold = { id, worker, caller, key, requestedAt, token: BigInt(token), limit: limit ?? Infinity };
      return { ...hold, from: at, to, outcome: end?.type ?? 'killed' };
    });
}

export const faultsOf = (history: readonly HistoryEntry[]): Fault[] =>
  history.filter((entry) => entry.type === 'fault');
