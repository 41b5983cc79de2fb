import { EXCLUSIVE, modeOf, SHARED, type LockMode } from '../contract/index.js';
import type { LockOptions, OnContended, ResolvedLockOptions } from './lock-options.js';
import { refuseUnknown, requireOptions } from './read-options.js';
import { optionError, type Rule, type RulesFor } from './rules.js';
import * as rules from './rules.js';

export const DEFAULT_LOCK_OPTIONS: ResolvedLockOptions = {
  mode: EXCLUSIVE,
  permits: undefined,
  ttl: 30_000,
  renew: true,
  wait: 5_000,
  maxHold: Infinity,
  minHold: 0,
  maxWaiters: Infinity,
  store: undefined,
  guarantee: 'efficiency',
  template: undefined,
  signal: undefined,
  onContended: 'throw',
  onLost: 'report',
  reentrant: false,
  enabled: true,
};

/** Overrides for jobs and leaders, so that the module's defaults cannot change how long their locks are held. */
export const UNTIL_RELEASED = { renew: true, maxHold: Infinity, minHold: 0 } as const;

const isTemplate = (value: unknown): boolean => typeof value === 'string' && value !== '';

const modeRule = rules.oneOf('exclusive', 'shared');

const LOCK_RULES = {
  mode: ((value, name, place) => (modeRule(value, name, place) === 'shared' ? SHARED : EXCLUSIVE)) as Rule<LockMode>,
  permits: rules.count(1),
  ttl: rules.duration({ min: 10 }),
  renew: rules.bool,
  wait: rules.duration({ min: 0, infinite: true }),
  maxHold: rules.duration({ min: 1, infinite: true }),
  minHold: rules.duration({ min: 0 }),
  maxWaiters: rules.check<number>(
    'a whole number from 0, or Infinity',
    (value) => typeof value === 'number' && value >= 0 && (Number.isInteger(value) || value === Infinity),
  ),
  store: rules.storeName,
  guarantee: rules.oneOf('efficiency', 'correctness'),
  template: rules.check<string | readonly string[]>(
    "a string such as 'order:<id>', or an array of such strings",
    (value) => isTemplate(value) || (Array.isArray(value) && value.length > 0 && value.every(isTemplate)),
  ),
  signal: rules.check<AbortSignal>('an AbortSignal', (value) => value instanceof AbortSignal),
  onContended: rules.check<OnContended>(
    "'throw', 'skip' or a function",
    (value) => value === 'throw' || value === 'skip' || typeof value === 'function',
  ),
  onLost: rules.oneOf('report', 'throw'),
  reentrant: rules.bool,
  enabled: rules.bool,
} satisfies RulesFor<ResolvedLockOptions>;

/** Returns the rules for all lock options except the named ones. Every option is optional. */
export function lockRulesExcept<Name extends keyof ResolvedLockOptions>(
  ...excluded: readonly Name[]
): LockRulesExcept<Name> {
  const others = Object.entries<Rule<unknown>>(LOCK_RULES).filter(([name]) => !excluded.includes(name as Name));
  return Object.fromEntries(others.map(([name, rule]) => [name, rules.optional(rule)])) as LockRulesExcept<Name>;
}

type LockRulesExcept<Name> = {
  readonly [Each in Exclude<keyof ResolvedLockOptions, Name>]: Rule<ResolvedLockOptions[Each] | undefined>;
};

export const LOCK_OPTION_NAMES = Object.keys(LOCK_RULES) as (keyof ResolvedLockOptions)[];

const CALLBACK_OPTION_NAMES: readonly string[] = ['onContended', 'onLost', 'reentrant', 'enabled'];
/** The option names of {@link AcquireOptions}. */
export const ACQUIRE_OPTION_NAMES = LOCK_OPTION_NAMES.filter((name) => !CALLBACK_OPTION_NAMES.includes(name));

/**
 * Validates `given` and merges it over `base`.
 *
 * @param allowed the option names that are valid at `place`
 */
export function resolveOptions(
  base: ResolvedLockOptions,
  given: LockOptions | undefined,
  place: string,
  allowed: readonly string[] = LOCK_OPTION_NAMES,
): ResolvedLockOptions {
  if (given === undefined) return base;
  const example = "{ wait: '5s' }";
  const options = requireOptions(given, place, example);
  refuseUnknown(options, { place, example }, allowed);
  const checked: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(options)) {
    if (value !== undefined) checked[name] = LOCK_RULES[name as keyof ResolvedLockOptions](value, name, place);
  }
  if (checked['permits'] !== undefined) {
    if (checked['mode'] !== undefined) throw optionError(place, 'both mode and permits are given. Give one');
    checked['mode'] = modeOf(checked['permits'] as number);
    delete checked['permits'];
  }
  const resolved: ResolvedLockOptions = { ...base, ...checked };
  if (resolved.minHold > resolved.maxHold) {
    throw optionError(
      place,
      `minHold is ${resolved.minHold} ms, but must not be longer than maxHold, which is ${resolved.maxHold} ms`,
    );
  }
  return resolved;
}

/** @throws LockOptionsError if `template` is an array whose length differs from the number of keys */
export function checkTemplates(
  template: ResolvedLockOptions['template'],
  keys: readonly string[],
  place: string,
): string | readonly string[] | undefined {
  if (typeof template !== 'object' || template.length === keys.length) return template;
  throw optionError(
    place,
    `template is an array of length ${template.length}, but the number of keys is ${keys.length}. Pass one template for all keys, or one per key`,
  );
}
