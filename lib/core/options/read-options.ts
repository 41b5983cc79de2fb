import { LockOptionsError } from '../errors/index.js';
import { show } from './duration.js';
import { isObject, optionError, secret, type Rule, type Rules, type Values } from './rules.js';

/** What options as a whole must be like. */
export interface OptionsShape {
  /** What the options are given to, for messages. */
  readonly place: string;
  /** Options that are right, for messages. */
  readonly example: string;
  /** Exactly one of the two: something of the user's own, or the address of the server. */
  readonly either?: readonly [own: string, address: string];
  /** Options for the address only, each with what to do instead. */
  readonly onlyWithAddress?: Readonly<Record<string, string>>;
}

type Given = Readonly<Record<string, unknown>>;

/** What other libraries call the address of a server, or its parts. */
const ADDRESS =
  /^(host(name)?|port|ur[il]|endpoint|server|node|address|path|file|database|db|connection(string)?|user(name)?)s?$/i;

/** The options with their defaults. @throws LockOptionsError that names the first one that is wrong, its value and what is allowed */
export function readOptions<R extends Rules>(shape: OptionsShape, rules: R, options: unknown): Values<R> {
  const { place, example, either, onlyWithAddress = {} } = shape;
  const given = requireOptions(options, place, example);
  refuseUnknown(given, shape, Object.keys(rules));
  if (either !== undefined) {
    const [own, address] = either;
    requireOne(given, either, shape);
    for (const [name, instead] of given[own] === undefined ? [] : Object.entries(onlyWithAddress)) {
      if (given[name] !== undefined) throw optionError(place, `${name} is for ${address}. ${instead}`);
    }
  }
  return applyRules(rules, given, place);
}

/** A rule for options within an option. */
export function nested<R extends Rules>(allowed: string, rules: R): Rule<Values<R>> {
  const known = Object.keys(rules);
  return (value, name, place) => {
    const given = secret<Given>(allowed, isObject)(value, name, place);
    const unknown = Object.keys(given).find((key) => !known.includes(key));
    if (unknown !== undefined) throw unknownOption(unknown, place, known, { prefix: `${name}.` });
    return applyRules(rules, given, place, `${name}.`);
  };
}

function applyRules<R extends Rules>(rules: R, given: Given, place: string, prefix = ''): Values<R> {
  const entries = Object.entries(rules).map(([name, check]) => [name, check(given[name], prefix + name, place)]);
  return Object.fromEntries(entries) as Values<R>;
}

export function requireOptions(options: unknown, place: string, example: string): Given {
  if (isObject(options) && !Array.isArray(options)) return options;
  throw optionError(place, `the options are ${show(options)}, but must be an object such as ${example}`);
}

/** @throws LockOptionsError unless exactly one of the two is set */
export function requireOne(given: Given, [first, second]: readonly [string, string], shape: OptionsShape): void {
  if ((given[first] === undefined) !== (given[second] === undefined)) return;
  if (given[first] === undefined) refuseInstance(given, shape);
  const problem = given[first] === undefined ? `neither ${first} nor ${second} is` : `both ${first} and ${second} are`;
  throw optionError(shape.place, `${problem} given. Give one: ${shape.example}`);
}

/** Refuses a misspelt option, which would otherwise do nothing. */
export function refuseUnknown(given: Given, shape: OptionsShape, known: readonly string[]): void {
  const unknown = Object.keys(given).find((name) => !known.includes(name));
  if (unknown === undefined) return;
  refuseInstance(given, shape);
  throw unknownOption(unknown, shape.place, known, { meant: ADDRESS.test(unknown) ? shape.either?.[1] : undefined });
}

/** Refuses a client, a pool or the like that was given instead of options that name it. */
function refuseInstance(given: Given, { place, example }: OptionsShape): void {
  const { name = 'Object' } = Object(given.constructor) as { readonly name?: string };
  if (name === 'Object') return;
  throw optionError(place, `the options are an object (${name}), but must be an object such as ${example}`);
}

function unknownOption(
  name: string,
  place: string,
  known: readonly string[],
  { prefix = '', meant = nearest(name, known) }: { readonly prefix?: string; readonly meant?: string | undefined } = {},
): LockOptionsError {
  const names = known.map((each) => prefix + each).join(', ');
  const hint = meant === undefined ? '' : ` Did you mean "${prefix}${meant}"?`;
  return new LockOptionsError(`${place}: there is no option "${prefix}${name}". There are: ${names}.${hint}`);
}

/** The known name with the fewest letters changed, a third of them at most, or one that is part of the other. */
function nearest(name: string, known: readonly string[]): string | undefined {
  const given = name.toLowerCase();
  for (let changes = 0; changes <= given.length / 2; changes += 1) {
    const found = known.find(
      (candidate) => changes <= Math.max(1, candidate.length / 3) && isWithin(changes, given, candidate.toLowerCase()),
    );
    if (found !== undefined) return found;
  }
  return (
    known.find((candidate) => given.includes(candidate.toLowerCase())) ??
    (given.length > 2 ? known.find((candidate) => candidate.toLowerCase().includes(given)) : undefined)
  );
}

/** Whether so many letters that are put in, left out, exchanged or swapped make one text of the other. */
function isWithin(changes: number, a: string, b: string): boolean {
  if (changes < 0) return false;
  if (a === '' || b === '') return a.length + b.length <= changes;
  const [a1, b1] = [a.slice(1), b.slice(1)];
  if (a[0] === b[0]) return isWithin(changes, a1, b1);
  if (a[0] === b1[0] && a1[0] === b[0] && isWithin(changes - 1, a1.slice(1), b1.slice(1))) return true;
  return isWithin(changes - 1, a1, b) || isWithin(changes - 1, a, b1) || isWithin(changes - 1, a1, b1);
}
