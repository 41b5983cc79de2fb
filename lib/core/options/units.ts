// A number without a unit means milliseconds, but other libraries take seconds.
import { LockOptionsError } from '../errors/index.js';

type Given = Readonly<Record<string, unknown>>;

/** The durations that end a lock, a record or a call's grace too early if they were meant as seconds. */
const PROTECTIVE = new Set([
  ...['ttl', 'lockTtl', 'sessionTimeout', 'maxHold', 'minHold', 'retain', 'duration'],
  ...['maxClockSkew', 'maxDelay', 'startupTimeout', 'shutdownTimeout'],
]);
/** The durations for which a few hundred milliseconds are usual. */
const TIMEOUTS = new Set(['wait', 'commandTimeout', 'connectTimeout']);
const HALF_HOUR_IN_SECONDS = 1_800;

/** The options that a warning has named, each with its call site. */
const reported = new Set<string>();

/** Returns a duration that has no unit, also as a string from an environment variable, or else `NaN`. */
function bareNumber(value: unknown): number {
  const number = typeof value === 'number' || typeof value === 'string' ? Number(value) : NaN;
  return number > 0 && number < Infinity ? number : NaN;
}

/** Whether a value may be meant as seconds: it is very short, or it is round only as seconds, like 3600 and 86400. */
function mayBeSeconds(name: string, value: unknown): boolean {
  const limit = PROTECTIVE.has(name) ? 1_000 : TIMEOUTS.has(name) ? 100 : undefined;
  if (limit === undefined) return false;
  const number = bareNumber(value);
  return number < limit || (number % HALF_HOUR_IN_SECONDS === 0 && number % 1_000 !== 0);
}

function unitAdvice(name: string, value: unknown, callSite: string): string {
  const number = Number(value);
  return `${callSite}: ${name} is ${number}, without a unit. Write '${number}s' for seconds, or '${number}ms' for milliseconds.`;
}

/**
 * Checks options that are declared once, on a module, a store or a decorator. Any number is a plausible `retain` in
 * seconds.
 *
 * @throws LockOptionsError if a duration needs a unit
 */
export function requireUnits(given: Given, callSite: string): void {
  for (const [name, value] of Object.entries(given)) {
    if (name === 'retain' ? bareNumber(value) > 0 : mayBeSeconds(name, value))
      throw new LockOptionsError(unitAdvice(name, value, callSite));
  }
}

/**
 * Whether the option of one call is the time of a renewed lease, and gives way to its default. The value may have been
 * computed, so refusing it would fail calls at random. A longer lease only frees the key later after a crash.
 */
export function isUnclearLease(name: string, value: unknown): boolean {
  return (name === 'ttl' || name === 'lockTtl') && mayBeSeconds(name, value);
}

/** Warns once of a duration of one call that counts as milliseconds, where neither reading is safe for every caller. */
export function warnOfUnit(name: string, value: unknown, callSite: string): void {
  if (!PROTECTIVE.has(name) || !mayBeSeconds(name, value) || reported.has(callSite + name)) return;
  reported.add(callSite + name);
  process.emitWarning(`${unitAdvice(name, value, callSite)} As it is, it counts as milliseconds.`);
}
