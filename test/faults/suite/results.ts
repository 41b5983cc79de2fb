import type { LoadVerdict } from './load-verdict.js';

/** Ignored by Git. Has one folder for each target, with its latest run. */
export const RESULTS_FOLDER = 'test/faults/results';

export interface Result {
  readonly target: string;
  readonly seed: number;
  readonly seconds: number;
  readonly holds: number;
  readonly faults: number;
  /** Includes those that the store's guarantees allow. */
  readonly overlaps: number;
  readonly lostUnfenced: number;
  /** `null` if the store has no tokens, as is {@link regressions}. */
  readonly lostFenced: number | null;
  readonly regressions: number | null;
  /** The time from the healing of each fault until every process had acquired every key again. */
  readonly recoveries: readonly { readonly fault: string; readonly ms: number }[];
  /** Empty if the run has passed. */
  readonly violations: readonly string[];
}

export interface LoadResult extends LoadVerdict, Pick<Result, 'target' | 'seed' | 'seconds'> {
  readonly rate: number;
}

type Columns<R> = Record<string, (result: R) => string | number | null>;

const verdict = ({ violations }: Pick<Result, 'violations'>) => (violations.length === 0 ? 'passed' : 'FAILED');

const COLUMNS: Columns<Result> = {
  Store: ({ target }) => target,
  Holds: ({ holds }) => holds,
  Faults: ({ faults }) => faults,
  Overlaps: ({ overlaps }) => overlaps,
  'Lost updates without the fence': ({ lostUnfenced }) => lostUnfenced,
  'Lost updates with the fence': ({ lostFenced }) => lostFenced,
  'Token regressions': ({ regressions }) => regressions,
  'Time to recover, median / worst': ({ recoveries }) => {
    const times = recoveries.map(({ ms }) => ms / 1_000).sort((a, b) => a - b);
    return times.length === 0 ? null : `${times[times.length >> 1]!.toFixed(1)} s / ${times.at(-1)!.toFixed(1)} s`;
  },
  Verdict: verdict,
};

const LOAD_COLUMNS: Columns<LoadResult> = {
  Store: ({ target }) => target,
  'Calls a second in each process': ({ rate }) => rate,
  'Peak on the server / limit': ({ peaks }) =>
    peaks.map(({ gauge, count, limit }) => `${count} / ${limit} ${gauge}`).join(', '),
  'Time to recover': ({ recoveries }) =>
    recoveries.map(({ fault, ms }) => `${fault} ${ms === null ? 'never' : `${(ms / 1_000).toFixed(1)} s`}`).join(', '),
  Verdict: verdict,
};

const row = (cells: readonly (string | number)[]): string => `| ${cells.join(' | ')} |`;

/** Formats results as a Markdown table. */
export interface Table<R> {
  /** The first two lines. */
  readonly header: string;
  readonly row: (result: R) => string;
}

export const tableOf = <R>(columns: Columns<R>): Table<R> => ({
  header: [Object.keys(columns), Object.keys(columns).map(() => '---')].map(row).join('\n'),
  row: (result) => row(Object.values(columns).map((cell) => cell(result) ?? 'n/a')),
});

export const TABLE = tableOf(COLUMNS);
export const LOAD_TABLE = tableOf(LOAD_COLUMNS);
