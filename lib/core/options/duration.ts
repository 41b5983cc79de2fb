import ms from 'ms';
import { isTemporalDuration } from '../../utils/plain-data.js';
import { show } from '../../utils/show.js';
import { LockOptionsError } from '../errors/index.js';

/**
 * A string such as `'500ms'` or `'1.5h'` (the format of `ms`), a `Temporal.Duration`, or a number of milliseconds.
 *
 * Other libraries take seconds, so a lifetime without a unit, such as a `ttl`, must be whole seconds in milliseconds,
 * like `30_000`. `retain` always needs a unit.
 */
export type Duration =
  | number
  | (string & {})
  | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`
  | { readonly [Symbol.toStringTag]: 'Temporal.Duration' };

/** One year: longer than any practical lock, and within the range that every store supports. */
const MAX_DURATION_MS = 365 * 24 * 60 * 60 * 1000;

export interface DurationRule {
  /** In ms. */
  readonly min: number;
  readonly infinite?: boolean;
  readonly needsUnit?: (ms: number) => boolean;
}

/** Seconds that are read as milliseconds would end a lock or a wait far too early. */
export const LIFETIME = { needsUnit: (ms: number): boolean => ms % 1_000 !== 0 };
/** `retain` always needs a unit: 2,592,000 is 30 days in seconds, but also whole seconds in milliseconds. */
export const RETENTION: DurationRule = { min: 1, needsUnit: () => true };

/** Parses a duration into milliseconds. */
export function parseDuration(value: unknown, rule: DurationRule, name: string, callSite: string): number {
  const isDuration = isTemporalDuration(value);
  const refusal = (problem: string): LockOptionsError =>
    new LockOptionsError(`${callSite}: ${name} is ${isDuration ? String(value) : show(value)}, ${problem}.`);
  const parsed = isDuration ? totalOf(value) : toMilliseconds(value);
  if (isDuration && parsed === undefined)
    throw refusal('but months and years have no fixed length. Write them in days');
  // The package `ms` ignores case, and has no months.
  if (typeof value === 'string' && parsed !== undefined && value.trimEnd().endsWith('M')) {
    throw refusal("which can mean minutes or months. Write minutes with a small m, and months in days, as in '30d'");
  }
  if (rule.needsUnit) refuseBareNumber(value, rule.needsUnit, name, callSite);
  if (
    parsed !== undefined &&
    parsed >= rule.min &&
    (parsed <= MAX_DURATION_MS || (rule.infinite && parsed === Infinity))
  )
    return parsed;
  throw refusal(
    `but must be a duration from ${rule.min} ms to 365 days` +
      `${rule.infinite ? ', or Infinity' : ''}, such as '500ms', '30s' or '5m'`,
  );
}

/** Refuses a number that needs a unit, even as the text of an environment variable. */
export function refuseBareNumber(
  value: unknown,
  needsUnit: (ms: number) => boolean,
  name: string,
  callSite: string,
): void {
  const number = typeof value === 'number' || typeof value === 'string' ? Number(value) : NaN;
  if (!(number > 0 && number < Infinity && needsUnit(number))) return;
  throw new LockOptionsError(
    `${callSite}: ${name} is ${number}, without a unit. Write '${number}s' for seconds, or '${number}ms' for milliseconds. ` +
      'Give a computed value its unit too, as in `${value}ms`.',
  );
}

/** Parses `retain` into whole milliseconds, for a function that has no module. */
export function parseRetain(value: unknown, fallback: number, callSite: string): number {
  return value === undefined ? fallback : Math.ceil(parseDuration(value, RETENTION, 'retain', callSite));
}

function totalOf(duration: Temporal.Duration): number | undefined {
  if (duration.years !== 0 || duration.months !== 0) return undefined;
  return duration.with({ weeks: 0, days: 7 * duration.weeks + duration.days }).total('milliseconds');
}

function toMilliseconds(value: unknown): number | undefined {
  if (typeof value === 'number') return Number.isNaN(value) ? undefined : value;
  if (typeof value !== 'string' || value.trim() === '' || value.length > 100) return undefined;
  return ms(value.trim() as ms.StringValue);
}
