import ms from 'ms';
import { show } from '../../utils/show.js';
import { LockOptionsError } from '../errors/index.js';
import { fallsBackToDefault, warnOfUnit } from './units.js';

/**
 * A string in the format of the `ms` package, such as `'500ms'`, `'30s'`, `'5m'` or `'1.5h'`, or a number of
 * milliseconds. On a module, a store or a decorator, a number that may be meant as seconds, such as 30, is refused.
 *
 * These numbers are refused there, also as strings from an environment variable:
 *
 * - those from 1 to 999, or from 1 to 99 for `wait`, `commandTimeout` and `connectTimeout`
 * - those that are round as seconds but not as milliseconds, such as 1800, 3600 and 86400
 * - every number for `retain`
 *
 * Intervals that are usually short, such as `pollInterval` and `handOff.time`, accept any number.
 *
 * A single call is not refused, because it may compute its durations, as in `deadline - Date.now()`. A number of the
 * first two kinds counts as milliseconds there, and the process warns once if it can end a lock or a record early. For
 * `lockTtl`, the `ttl` of a renewed lock, and a `retain` that is a multiple of 60, the default applies instead if it is
 * longer.
 */
export type Duration = number | (string & {}) | `${number}${'ms' | 's' | 'm' | 'h' | 'd'}`;

/** One year: longer than any practical lock, and within the range that every store supports. */
const MAX_DURATION_MS = 365 * 24 * 60 * 60 * 1000;

export interface DurationRule {
  /** The smallest value allowed, in ms. */
  readonly min: number;
  /** Whether `Infinity` is allowed. */
  readonly infinite?: boolean;
}

/**
 * Parses a duration into milliseconds.
 *
 * @throws LockOptionsError if `value` is not a duration, or is outside the limits of `rule`
 */
export function parseDuration(value: unknown, rule: DurationRule, name: string, callSite: string): number {
  const parsed = toMilliseconds(value);
  // The package `ms` ignores case, and has no months.
  if (typeof value === 'string' && parsed !== undefined && value.trimEnd().endsWith('M')) {
    throw new LockOptionsError(
      `${callSite}: ${name} is ${show(value)}, which can mean minutes or months. Write minutes with a small m, and months in days, as in '30d'.`,
    );
  }
  if (
    parsed !== undefined &&
    parsed >= rule.min &&
    (parsed <= MAX_DURATION_MS || (rule.infinite && parsed === Infinity))
  ) {
    warnOfUnit(name, value, callSite);
    return parsed;
  }
  throw new LockOptionsError(
    `${callSite}: ${name} is ${show(value)}, but must be a duration from ${rule.min} ms to 365 days` +
      `${rule.infinite ? ', or Infinity' : ''}: a number of milliseconds, or a string such as '500ms', '30s' or '5m'.`,
  );
}

/**
 * Parses the `retain` of a function that has no module, into whole milliseconds.
 *
 * @param fallback its default, in ms
 */
export function parseRetain(value: unknown, fallback: number, callSite: string): number {
  if (value === undefined || fallsBackToDefault('retain', value, fallback, callSite)) return fallback;
  return Math.ceil(parseDuration(value, { min: 1 }, 'retain', callSite));
}

function toMilliseconds(value: unknown): number | undefined {
  if (typeof value === 'number') return Number.isNaN(value) ? undefined : value;
  if (typeof value !== 'string' || value.trim() === '' || value.length > 100) return undefined;
  const parsed: number | undefined = ms(value.trim() as ms.StringValue);
  return parsed;
}
