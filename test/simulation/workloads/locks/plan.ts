import * as fc from 'fast-check';
import { processIndexes } from '../../environment.js';

/** The options of a call. All times are in milliseconds. */
export interface CallOptions {
  /** 1 is exclusive, `Infinity` is shared, and any other value is a number of permits. */
  readonly limit: number;
  readonly ttl: number;
  readonly wait: number;
  readonly renew: boolean;
  readonly minHold: number;
  readonly maxHold: number;
  readonly maxWaiters: number;
  readonly reentrant: boolean;
  readonly onContended: 'throw' | 'skip' | 'fallback';
  readonly onLost: 'report' | 'throw';
  readonly awaitRelease: boolean;
  /** When the caller's signal aborts. With 0 it has aborted before the call. */
  readonly abortAfter: number;
}

/** One action of a holder. */
export type Step =
  | { readonly kind: 'work'; readonly duration: number }
  | { readonly kind: 'extend'; readonly duration: number | undefined; readonly awaited: boolean }
  | { readonly kind: 'call'; readonly call: CallPlan; readonly awaited: boolean }
  | { readonly kind: 'release' | 'throw' };

export interface CallPlan {
  readonly method: 'withLock' | 'acquire' | 'tryAcquire';
  readonly keys: readonly string[];
  readonly options: Partial<CallOptions>;
  readonly steps: readonly Step[];
}

interface Scheduled {
  readonly process: number;
  readonly at: number;
}

export interface Plan {
  /** Options that the calls have in common. */
  readonly defaults: Partial<CallOptions>;
  /** Calls that one process makes in the same turn of its event loop. */
  readonly bursts: readonly (Scheduled & { readonly calls: readonly CallPlan[] })[];
  readonly forcedReleases: readonly (Scheduled & { readonly key: string })[];
}

export const BASE_OPTIONS: CallOptions = {
  limit: 1,
  ttl: 900,
  wait: 2_000,
  renew: true,
  minHold: 0,
  maxHold: Infinity,
  maxWaiters: Infinity,
  reentrant: false,
  onContended: 'throw',
  onLost: 'report',
  awaitRelease: true,
  abortAfter: Infinity,
};

const MAX_NESTING = 2;

const option = <Name extends keyof CallOptions>(name: Name, ...values: CallOptions[Name][]): Partial<CallOptions>[] =>
  values.map((value) => ({ [name]: value }));

const singleOptions = fc.constantFrom(
  ...option('limit', 1, 2, 3, 10, Infinity, Infinity),
  ...option('ttl', 300, 300, 2_000, 4_000, 10_000, 10_000),
  ...option('wait', 0, 0, 30, 200, 500, 1_000, 5_000, Infinity),
  ...option('renew', false, false),
  ...option('minHold', 50, 400, 1_500),
  ...option('maxHold', 100, 500, 2_000),
  ...option('maxWaiters', 0, 1, 2),
  ...option('onContended', 'skip', 'fallback'),
  ...option('onLost', 'throw', 'throw'),
  ...option('awaitRelease', false, false),
  ...option('abortAfter', 0, 2, 100, 700),
);

const optionSets = (maxLength: number): fc.Arbitrary<Partial<CallOptions>> =>
  fc.array(singleOptions, { maxLength }).map((options) => Object.assign({}, ...options) as Partial<CallOptions>);

const keyLists = fc.oneof(
  { arbitrary: fc.constantFrom(['a'], ['a'], ['a'], ['b']), weight: 2 },
  fc.constantFrom(['a', 'b'], ['b', 'a'], ['a', 'c'], ['b', 'c'], ['c', 'a', 'b'], ['a', 'a']),
);

/** The distribution of the calls of a run. Uniform choices alone rarely line up the several conditions of a race. */
interface Profile {
  readonly keys: fc.Arbitrary<readonly string[]>;
  readonly options: fc.Arbitrary<Partial<CallOptions>>;
  readonly stepWeights: { readonly work: number; readonly extend: number; readonly call: number };
}

const MIXED: Profile = { keys: keyLists, options: optionSets(4), stepWeights: { work: 7, extend: 2, call: 3 } };

/** Callers with short ttls take over from impatient ones with long ttls, and extend their leases. */
const LEASES: Profile = {
  keys: fc.constant(['a']),
  options: fc.oneof(
    fc.record({ ttl: fc.constant(10_000), wait: fc.constantFrom(1, 30, 200) }),
    fc.record({ ttl: fc.constantFrom(900, 2_000), wait: fc.constantFrom(500, 5_000, 5_000) }),
  ),
  stepWeights: { work: 6, extend: 4, call: 0 },
};

/** Nested calls whose options are similar enough for hand-offs. */
const NESTING: Profile = {
  keys: fc.constantFrom(['a'], ['a'], ['a', 'b']),
  options: optionSets(1),
  stepWeights: { work: 6, extend: 0, call: 5 },
};

/** Readers, writers and permit holders in one bounded queue. */
const MODES: Profile = {
  keys: fc.constant(['a']),
  options: fc.record({ limit: fc.constantFrom(1, 2, 3, 10, Infinity), maxWaiters: fc.constantFrom(Infinity, 0, 2) }),
  stepWeights: { work: 10, extend: 0, call: 1 },
};

/** Calls with overlapping sets of keys, most of which would wait for ever in a deadlock. */
const CARTS: Profile = {
  keys: fc.shuffledSubarray(['a', 'b', 'c', 'd', 'e'], { minLength: 1 }),
  options: fc.record({
    limit: fc.constantFrom(1, 1, 1, 1, 2, Infinity),
    wait: fc.constantFrom(Infinity, Infinity, Infinity, 500, 0),
  }),
  stepWeights: { work: 10, extend: 0, call: 0 },
};

/** Readers or permit holders whose options are similar enough to use one lease, and a few writers. */
const sharing = (limit: number): Profile => ({
  keys: fc.constantFrom(['a'], ['a'], ['a'], ['a'], ['a', 'b']),
  options: fc
    .tuple(fc.constantFrom(limit, limit, limit, limit, 1), optionSets(1))
    .map(([limit, options]) => ({ limit, ...options })),
  stepWeights: { work: 10, extend: 1, call: 2 },
});

function steps(profile: Profile, depth: number): fc.Arbitrary<Step> {
  const { stepWeights } = profile;
  const awaited = fc.constantFrom(true, false);
  const work = fc.record({ kind: fc.constant('work'), duration: fc.constantFrom(0, 5, 20, 100, 290, 700, 1_500) });
  const extend = fc.record({
    kind: fc.constant('extend'),
    duration: fc.constantFrom(undefined, 100, 2_000, 10_000),
    awaited,
  });
  const choices: fc.WeightedArbitrary<Step>[] = [
    { arbitrary: work, weight: stepWeights.work },
    { arbitrary: extend, weight: stepWeights.extend },
    { arbitrary: fc.record({ kind: fc.constantFrom('release', 'throw') }), weight: 1 },
  ];
  if (depth < MAX_NESTING) {
    const call = fc.record({ kind: fc.constant('call'), call: calls(profile, depth + 1), awaited });
    choices.push({ arbitrary: call, weight: stepWeights.call });
  }
  return fc.oneof(...choices);
}

function calls(profile: Profile, depth: number): fc.Arbitrary<CallPlan> {
  const reentrancy = depth === 0 ? fc.constant(false) : fc.constantFrom(false, true, true);
  return fc.record({
    method: fc.oneof({ arbitrary: fc.constant('withLock'), weight: 5 }, fc.constantFrom('acquire', 'tryAcquire')),
    keys: profile.keys,
    options: fc.tuple(profile.options, reentrancy).map(([options, reentrant]) => ({ ...options, reentrant })),
    steps: fc.array(steps(profile, depth), { minLength: 1, maxLength: 3 }),
  });
}

// Round times make calls coincide with each other and with timeouts.
const scheduled = { process: processIndexes, at: fc.oneof(fc.constantFrom(0, 0, 100, 500), fc.nat(2_500)) };

function plansOf(profile: Profile): fc.Arbitrary<Plan> {
  const burst = fc.record({ ...scheduled, calls: fc.array(calls(profile, 0), { minLength: 1, maxLength: 3 }) });
  return fc.record<Plan>({
    defaults: optionSets(2),
    bursts: fc.array(burst, { minLength: 1, maxLength: 7 }),
    forcedReleases: fc.oneof(
      { arbitrary: fc.constant([]), weight: 3 },
      fc.array(fc.record({ ...scheduled, key: fc.constantFrom('a', 'b') }), { maxLength: 2 }),
    ),
  });
}

export const plans = fc.oneof(
  { arbitrary: plansOf(MIXED), weight: 4 },
  { arbitrary: plansOf(LEASES), weight: 3 },
  { arbitrary: plansOf(NESTING), weight: 2 },
  { arbitrary: plansOf(MODES), weight: 1 },
  { arbitrary: plansOf(CARTS), weight: 2 },
  { arbitrary: plansOf(sharing(Infinity)), weight: 2 },
  { arbitrary: plansOf(sharing(2)), weight: 2 },
);
