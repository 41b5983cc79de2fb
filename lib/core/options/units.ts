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
export function requireUnits(given: Given, callSite: string): void {
  for (const [name, value] of Object.entries(given)) {
    if (name === 'retain' ? bareNumber(value) > 0 : mayBeSeconds(name, value))
      throw new LockOptionsError(unitAdvice(name, value, callSite));
  }
}

/** Warns once of an unclear duration of one call. It may be computed, so a refusal would fail calls at random. */
export function warnOfUnit(name: string, value: unknown, callSite: string): void {
  if (!PROTECTIVE.has(name) || !mayBeSeconds(name, value) || reported.has(callSite + name)) return;
  reported.add(callSite + name);
  process.emitWarning(unitAdvice(name, value, callSite));
}

/**
 * Whether an unclear duration of one call gives way to a longer default. That is safe for a renewed lease, which then
 * only frees its key later after a crash. A longer `retain` can be noticed, so it must also look like whole minutes.
 *
 * @param fallback the default, in ms
 */
export function givesWay(name: string, value: unknown, fallback: number, callSite: string): boolean {
  const isCandidate = name === 'ttl' || name === 'lockTtl' || (name === 'retain' && bareNumber(value) % 60 === 0);
  if (!isCandidate || !mayBeSeconds(name, value) || Number(value) >= fallback) return false;
  warnOfUnit(name, value, callSite);
  return true;
}
