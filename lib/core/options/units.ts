// A number without a unit means milliseconds, but other libraries take seconds.
import { LockOptionsError } from '../errors/index.js';

/**
 * The durations that end a lock, a record or a wait for work too early if they were meant as seconds. `duration` is the
 * argument of `extend()`.
 */
const LIFETIMES = new Set([
  ...['ttl', 'lockTtl', 'sessionTimeout', 'maxHold', 'minHold', 'retain', 'duration'],
  ...['maxClockSkew', 'maxDelay', 'catchUp', 'retryDelay', 'startupTimeout', 'shutdownTimeout'],
]);
/** The durations for which a few hundred milliseconds are usual. */
const TIMEOUTS = new Set(['wait', 'commandTimeout', 'connectTimeout']);

/** The options that a warning has named, each with its call site. */
const reported = new Set<string>();

/** Returns a duration that has no unit, also as a string from an environment variable, or else `NaN`. */
function bareNumber(value: unknown): number {
  const number = typeof value === 'number' || typeof value === 'string' ? Number(value) : NaN;
  return number > 0 && number < Infinity ? number : NaN;
}

/** Whether a value may be meant as seconds: it is very short, or it is round only as seconds, like 3600 and 86400. */
function mayBeSeconds(name: string, value: unknown): boolean {
  const limit = LIFETIMES.has(name) ? 1_000 : TIMEOUTS.has(name) ? 100 : undefined;
  if (limit === undefined) return false;
  const number = bareNumber(value);
  const isHalfHours = number % 1_800 === 0 && number % 1_000 !== 0;
  const isDays = number % 86_400 === 0 && number % 60_000 !== 0;
  return number < limit || isHalfHours || isDays;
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
export function requireUnits(given: object, callSite: string): void {
  for (const [name, value] of Object.entries(given)) {
    if (name === 'retain' ? bareNumber(value) > 0 : mayBeSeconds(name, value))
      throw new LockOptionsError(unitAdvice(name, value, callSite));
  }
}

/** Warns once of an unclear duration of one call. It may be computed, so a refusal would fail calls at random. */
export function warnOfUnit(name: string, value: unknown, callSite: string): void {
  if (!LIFETIMES.has(name) || !mayBeSeconds(name, value) || reported.has(callSite + name)) return;
  reported.add(callSite + name);
  process.emitWarning(unitAdvice(name, value, callSite));
}

/**
 * Whether a duration of one call may be meant as seconds, and is replaced by its longer default. Warns once if so.
 *
 * A longer renewed lease only frees its key later after a crash. A longer `retain` also replays for longer, so it is
 * replaced only if it is whole minutes as seconds.
 *
 * @param fallback the default, in ms
 */
export function fallsBackToDefault(name: string, value: unknown, fallback: number, callSite: string): boolean {
  const isCandidate = name === 'ttl' || name === 'lockTtl' || (name === 'retain' && bareNumber(value) % 60 === 0);
  if (!isCandidate || !mayBeSeconds(name, value) || Number(value) >= fallback) return false;
  warnOfUnit(name, value, callSite);
  return true;
}
