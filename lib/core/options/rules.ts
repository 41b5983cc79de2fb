import { show, showKind } from '../../utils/show.js';
import type { Clock, LockStore } from '../contract/index.js';
import { LockOptionsError } from '../errors/index.js';
import { LIFETIME, parseDuration, type Duration, type DurationRule } from './duration.js';

/** Validates one option, which may be unset, and returns its parsed value. */
export type Rule<T> = (value: unknown, name: string, callSite: string) => T;

export type Rules = Readonly<Record<string, Rule<unknown>>>;

export type Values<R extends Rules> = { readonly [Name in keyof R]: ReturnType<R[Name]> };

export type RulesFor<Options> = { readonly [Name in keyof Required<Options>]: Rule<unknown> };

export function optionError(callSite: string, problem: string, cause?: unknown): LockOptionsError {
  return new LockOptionsError(`${callSite}: ${problem}.`, cause);
}

/** Creates a rule. `problemOf` describes an invalid value, and `advice` is a sentence without its period. */
export function must<T>(allowed: string, problemOf: (value: unknown) => string | undefined, advice?: string): Rule<T> {
  const expected = advice === undefined ? allowed : `${allowed}. ${advice}`;
  return (value, name, callSite) => {
    const problem = problemOf(value);
    if (problem === undefined) return value as T;
    throw optionError(callSite, `${name} is ${problem}, but must be ${expected}`);
  };
}

export function check<T>(allowed: string, test: (value: unknown) => boolean): Rule<T> {
  return must(allowed, (value) => (test(value) ? undefined : show(value)));
}

/** Like {@link check}, but errors do not quote string values. */
export function secret<T>(allowed: string, test: (value: unknown) => boolean): Rule<T> {
  return must(allowed, (value) => (test(value) ? undefined : showKind(value)));
}

export function optional<T>(rule: Rule<T>): Rule<T | undefined> {
  return (value, name, callSite) => (value === undefined ? undefined : rule(value, name, callSite));
}

export function withDefault<T>(fallback: unknown, rule: Rule<T>): Rule<T> {
  return (value = fallback, name, callSite) => rule(value, name, callSite);
}

export function duration(limits: DurationRule): Rule<number> {
  return (value, name, callSite) => parseDuration(value, limits, name, callSite);
}

export function lifetime(limits: DurationRule): Rule<number> {
  return duration({ ...limits, ...LIFETIME });
}

export function durationOr(fallback: Duration, min = 10): Rule<number> {
  return withDefault(fallback, duration({ min }));
}

export const bool = check<boolean>('true or false', (value) => typeof value === 'boolean');

export function func<T>(allowed: string): Rule<T> {
  return check(allowed, (value) => typeof value === 'function');
}

export function oneOf<T extends string>(...allowed: readonly T[]): Rule<T> {
  const quoted = allowed.map((each) => `'${each}'`);
  return check(`${quoted.slice(0, -1).join(', ')} or ${quoted.at(-1)}`, (value) => allowed.includes(value as T));
}

export function text(allowed: string, pattern: RegExp): Rule<string> {
  return check(allowed, (value) => typeof value === 'string' && pattern.test(value));
}

export function count(min: number, max = Infinity, meaning = ''): Rule<number> {
  const range = max === Infinity ? `${min}` : `${min} to ${max}`;
  return check(
    `a whole number from ${range}${meaning}`,
    (value) => Number.isInteger(value) && Number(value) >= min && Number(value) <= max,
  );
}

export const limit: Rule<number> = check(
  'a whole number from 0, or Infinity',
  (value) => typeof value === 'number' && value >= 0 && (Number.isInteger(value) || value === Infinity),
);

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

export function having<T>(allowed: string, ...methods: readonly string[]): Rule<T> {
  return secret(allowed, (value) => methodsMissing(value, methods).length === 0);
}

export function methodsMissing<Name extends PropertyKey>(value: unknown, methods: readonly Name[]): Name[] {
  return methods.filter((method) => !hasMethod(value, method));
}

export function hasMethod(value: unknown, method: PropertyKey): boolean {
  return typeof (value as Record<PropertyKey, unknown> | null | undefined)?.[method] === 'function';
}

export const clock = having<Clock>('a clock with now() and after(), such as manualClock()', 'now', 'after');
export const storeName = text("a store's name", /./s);

export const object = secret<Readonly<Record<string, unknown>>>('an object', isObject);

const STORE_METHODS = ['open', 'acquire', 'abandon', 'inspect', 'forceRelease', 'close'] as const;

export const store: Rule<LockStore> = (value, name, callSite) => {
  const missing = methodsMissing(value, STORE_METHODS);
  if (missing.length === 0) return value as LockStore;
  const fix =
    value instanceof Promise
      ? 'Await it in the useFactory of forRootAsync()'
      : 'Pass the result of redisStore(), postgresStore() or another store factory';
  throw optionError(
    callSite,
    `${name} is ${showKind(value)}, which is not a store (it has no ${missing.join('(), no ')}()). ${fix}`,
  );
};
