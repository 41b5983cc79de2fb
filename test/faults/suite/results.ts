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

const COLUMNS: Record<string, (result: Result) => string | number | null> = {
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
  Verdict: ({ violations }) => (violations.length === 0 ? 'passed' : 'FAILED'),
};

const row = (cells: readonly (string | number)[]): string => `| ${cells.join(' | ')} |`;

/** The first two lines of the Markdown table of results. */
export const TABLE_HEADER = [Object.keys(COLUMNS), Object.keys(COLUMNS).map(() => '---')].map(row).join('\n');

export const tableRow = (result: Result): string => row(Object.values(COLUMNS).map((cell) => cell(result) ?? 'n/a'));
