import type { Clock } from '../contract/index.js';
import { LockOptionsError } from '../errors/index.js';
import { parseDuration, show, type Duration, type DurationRule } from './duration.js';

/** Checks one option, which is not set where it is `undefined`, and gives the value for the code. @param place for the message of its error */
export type Rule<T> = (value: unknown, name: string, place: string) => T;

export type Rules = Readonly<Record<string, Rule<unknown>>>;

/** What the rules make of the options. */
export type Values<R extends Rules> = { readonly [Name in keyof R]: ReturnType<R[Name]> };

/** A rule for every option of an interface. */
export type RulesFor<Options> = { readonly [Name in keyof Required<Options>]: Rule<unknown> };

export function optionError(place: string, problem: string, cause?: unknown): LockOptionsError {
  return new LockOptionsError(`${place}: ${problem}.`, cause);
}

/** @param problemOf what the value is instead, or `undefined` when it is right */
export function must<T>(allowed: string, problemOf: (value: unknown) => string | undefined): Rule<T> {
  return (value, name, place) => {
    const problem = problemOf(value);
    if (problem === undefined) return value as T;
    throw optionError(place, `${name} is ${problem}, but must be ${allowed}`);
  };
}

export function check<T>(allowed: string, test: (value: unknown) => boolean): Rule<T> {
  return must(allowed, (value) => (test(value) ? undefined : show(value)));
}

/** A rule for what may have a secret in it: texts are not shown. */
export function secret<T>(allowed: string, test: (value: unknown) => boolean): Rule<T> {
  return must(allowed, (value) => (test(value) ? undefined : typeof value === 'string' ? 'a text' : show(value)));
}

export function optional<T>(rule: Rule<T>): Rule<T | undefined> {
  return (value, name, place) => (value === undefined ? undefined : rule(value, name, place));
}

export function withDefault<T>(fallback: unknown, rule: Rule<T>): Rule<T> {
  return (value = fallback, name, place) => rule(value, name, place);
}

/** ms. */
export function duration(limits: DurationRule): Rule<number> {
  return (value, name, place) => parseDuration(value, limits, name, place);
}

/** ms: `fallback` where it is not set. */
export function durationOr(fallback: Duration, min = 10): Rule<number> {
  return withDefault(fallback, duration({ min }));
}

export const bool = check<boolean>('true or false', (value) => typeof value === 'boolean');

export function func<T>(allowed: string): Rule<T> {
  return check(allowed, (value) => typeof value === 'function');
}

export function oneOf<T extends string>(...allowed: readonly T[]): Rule<T> {
  const texts = allowed.map((each) => `'${each}'`);
  return check(`${texts.slice(0, -1).join(', ')} or ${texts.at(-1)}`, (value) => allowed.includes(value as T));
}

/** A text that `pattern` matches. */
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

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null;
}

/** Something with these methods. */
export function having<T>(allowed: string, ...methods: readonly string[]): Rule<T> {
  return check(allowed, (value) => methodsMissing(value, methods).length === 0);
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
