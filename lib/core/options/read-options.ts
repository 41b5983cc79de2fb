import { showKind, withoutSecrets } from '../../utils/show.js';
import { LockOptionsError } from '../errors/index.js';
import { refuseBareNumber } from './duration.js';
import { isObject, optionError, secret, type Rule, type Rules, type Values } from './rules.js';

interface OptionsShape {
  readonly callSite: string;
  readonly example: string;
  /** Exactly one must be set: the application's own client, or the server address. */
  readonly either?: readonly [own: string, address: string];
  /** Options that need the address, each with advice for users who pass a client. */
  readonly onlyWithAddress?: Readonly<Record<string, string>>;
  /** Whether the options are those of one call, which may compute its timeouts. */
  readonly isCall?: boolean;
}

export const CHECK_VARIABLE = 'Check the variable that it comes from';

/** Declared without a unit, these must be 0 or at least 100 ms. */
const TIMEOUTS = ['wait', 'commandTimeout', 'connectTimeout'];

type Given = Readonly<Record<string, unknown>>;

/** Option names that other libraries use for a server address or its parts. */
const ADDRESS =
  /^(host(name)?|port|ur[il]|endpoint|server|node|address|path|file|database|db|connection(string)?|user(name)?)s?$/i;

/** Validates an options object and applies the defaults. */
export function readOptions<R extends Rules>(shape: OptionsShape, rules: R, options: unknown): Values<R> {
  const { callSite, example, either, onlyWithAddress = {} } = shape;
  const given = requireOptions(options, callSite, example);
  refuseUnknown(given, shape, Object.keys(rules));
  if (either !== undefined) {
    const [own, address] = either;
    requireOne(given, either, shape);
    for (const [name, instead] of given[own] === undefined ? [] : Object.entries(onlyWithAddress)) {
      if (given[name] !== undefined) throw optionError(callSite, `${name} is for ${address}. ${instead}`);
    }
  }
  for (const name of shape.isCall ? [] : TIMEOUTS) refuseBareNumber(given[name], (ms) => ms < 100, name, callSite);
  return applyRules(rules, given, callSite);
}

export function nested<R extends Rules>(allowed: string, rules: R): Rule<Values<R>> {
  const known = Object.keys(rules);
  return (value, name, callSite) => {
    const given = secret<Given>(allowed, isObject)(value, name, callSite);
    const unknown = Object.keys(given).find((key) => !known.includes(key));
    if (unknown !== undefined) throw unknownOption(unknown, callSite, known, { prefix: `${name}.` });
    return applyRules(rules, given, callSite, `${name}.`);
  };
}

function applyRules<R extends Rules>(rules: R, given: Given, callSite: string, prefix = ''): Values<R> {
  const entries = Object.entries(rules).map(([name, check]) => [name, check(given[name], prefix + name, callSite)]);
  return Object.fromEntries(entries) as Values<R>;
}

export function requireOptions(options: unknown, callSite: string, example: string): Given {
  if (isObject(options) && !Array.isArray(options)) return options;
  throw optionError(callSite, `the options are ${showKind(options)}, but must be an object such as ${example}`);
}

export function requireOne(given: Given, [first, second]: readonly [string, string], shape: OptionsShape): void {
  const { callSite, example } = shape;
  if ((given[first] === undefined) !== (given[second] === undefined)) return;
  if (given[first] !== undefined)
    throw optionError(callSite, `both ${first} and ${second} are given. Give one: ${example}`);
  refuseInstance(given, shape);
  const problems = [
    ...(first in given ? [describeUndefinedOption(first)] : []),
    ...(second in given ? [describeUndefinedAddress(second)] : []),
  ];
  const problem = problems.join('. Likewise, ') || `neither ${first} nor ${second} is given`;
  throw optionError(callSite, `${problem}. Give one: ${example}`);
}

export function describeUndefinedAddress(name: string): string {
  return `${name} is undefined. ${CHECK_VARIABLE}. If ConfigModule loads it, read it in forRootAsync()`;
}

export function describeUndefinedOption(name: string): string {
  return (
    `${name} is undefined. The options are read before any onModuleInit(), so if that hook creates it, ` +
    'create it in a constructor or in a factory provider instead'
  );
}

export function refuseUnknown(given: Given, shape: OptionsShape, known: readonly string[]): void {
  const unknown = Object.keys(given).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  refuseInstance(given, shape);
  throw unknownOption(unknown, shape.callSite, known, {
    suggestion: ADDRESS.test(unknown) ? shape.either?.[1] : undefined,
  });
}

function refuseInstance(given: Given, { callSite, example }: OptionsShape): void {
  const { name = 'Object' } = Object(given.constructor) as { readonly name?: string };
  if (name === 'Object') return;
  throw optionError(callSite, `the options are an object (${name}), but must be an object such as ${example}`);
}

function unknownOption(
  name: string,
  callSite: string,
  known: readonly string[],
  {
    prefix = '',
    suggestion = nearest(name, known),
  }: { readonly prefix?: string; readonly suggestion?: string | undefined },
): LockOptionsError {
  const names = known.map((each) => prefix + each).join(', ');
  const hint = suggestion === undefined ? '' : ` Did you mean "${prefix}${suggestion}"?`;
  return new LockOptionsError(
    `${callSite}: there is no option "${prefix}${withoutSecrets(name)}". Valid options: ${names}.${hint}`,
  );
}

function nearest(name: string, known: readonly string[]): string | undefined {
  const given = name.toLowerCase();
  for (let changes = 0; changes <= given.length / 2; changes += 1) {
    const found = known.find(
      (candidate) =>
        changes <= Math.max(1, candidate.length / 3) && isWithinEditDistance(changes, given, candidate.toLowerCase()),
    );
    if (found !== undefined) return found;
  }
  return (
    known.find((candidate) => given.includes(candidate.toLowerCase())) ??
    (given.length > 2 ? known.find((candidate) => candidate.toLowerCase().includes(given)) : undefined)
  );
}

/** Returns whether at most `changes` insertions, deletions, substitutions or transpositions turn `a` into `b`. */
function isWithinEditDistance(changes: number, a: string, b: string): boolean {
  if (changes < 0) return false;
  if (a === '' || b === '') return a.length + b.length <= changes;
  const [a1, b1] = [a.slice(1), b.slice(1)];
  if (a[0] === b[0]) return isWithinEditDistance(changes, a1, b1);
  if (a[0] === b1[0] && a1[0] === b[0] && isWithinEditDistance(changes - 1, a1.slice(1), b1.slice(1))) return true;
  return (
    isWithinEditDistance(changes - 1, a1, b) ||
    isWithinEditDistance(changes - 1, a, b1) ||
    isWithinEditDistance(changes - 1, a1, b1)
  );
}
