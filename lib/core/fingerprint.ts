import { createHash, type Hash } from 'node:crypto';
import { types } from 'node:util';
import { LockKeyError } from './errors/index.js';
import { optionError } from './options/index.js';
import { unwrapBsonId } from '../utils/bson-id.js';
import { bytesOf, describeNonData, typeOf } from '../utils/plain-data.js';

/** Clients choose the depth of their data, and each level takes far more memory than the two bytes that open it. */
const MAX_DEPTH = 1_000;
/** A longer encoding is replaced by its digest, so that nesting does not copy it at every level. */
const MAX_INLINE_LENGTH = 256;
/** A longer encoding is hashed in parts, so that it is never in memory as a whole. */
const MAX_BUFFERED_LENGTH = 16_384;
/** Most strings have only printable ASCII, and quoting them is much faster than `JSON.stringify()`. */
const MAY_NEED_ESCAPE = /[^ !#-[\]-~]/;

/** An object whose members are being encoded. */
interface Container {
  readonly object: object;
  readonly members: readonly unknown[];
  /** The number of members that have been encoded. */
  count: number;
  /** The encodings of the members of a map or a set, which are yet to be sorted. */
  readonly unsorted: string[] | undefined;
  /** The encoding so far, without the part that `hash` has received. */
  text: string;
  hash: Hash | undefined;
}

/**
 * Returns the option `fingerprint` of a manual call.
 *
 * @throws LockOptionsError for a function, which only a decorator takes, or a promise
 */
export function checkFingerprint(fingerprint: unknown, callSite: string): unknown {
  if (typeof fingerprint !== 'function' && !(fingerprint instanceof Promise)) return fingerprint;
  const what = typeof fingerprint === 'function' ? 'function' : 'promise';
  throw optionError(callSite, `fingerprint is a ${what}, but must be the value to compare`);
}

/**
 * Returns the SHA-256 of plain data, regardless of the order of properties and of the entries of maps and sets. As in
 * JSON, a property that is `undefined` counts as absent. The cost is linear in the size of the data, apart from
 * sorting.
 *
 * @returns `''` for `undefined`, which stands for a call without a fingerprint
 * @throws LockOptionsError for a value that is not plain data, because its content may be hidden, as in `#private`
 *   fields
 * @throws LockKeyError for data that is nested too deeply
 */
export function fingerprintOf(data: unknown, callSite: string): string {
  if (data === undefined) return '';
  const refuse = (problem: string): never => {
    throw optionError(
      callSite,
      `the fingerprint contains ${problem}, so calls cannot be compared. Set the option fingerprint to plain data that identifies the content, such as { id, amount }, or the bytes of an upload. ` +
        'On @Idempotent(), set it to a function that returns that data, with the same parameters as the method',
    );
  };
  /** The digests of large objects, so that one with many references is encoded once. */
  const digests = new Map<object, string>();
  const ancestors: Container[] = [];
  let current = containerOf([data], refuse);

  for (;;) {
    const { members, count } = current;
    if (count === members.length) {
      const encoding = encodingOf(current);
      if (encoding.startsWith('#')) digests.set(current.object, encoding);
      const parent = ancestors.pop();
      if (parent === undefined) return digestOf(encoding);
      append(parent, encoding);
      current = parent;
      continue;
    }
    const value = unwrapBsonId(members[count]);
    const problem = describeNonData(value);
    if (problem !== undefined) refuse(problem);
    const known = typeof value === 'object' && value !== null ? digests.get(value) : encodePrimitive(value);
    if (known !== undefined) {
      append(current, known);
      continue;
    }
    ancestors.push(current);
    // Floyd's cycle detection: a path that runs in a circle comes to repeat the object at half its length.
    if (value === ancestors[ancestors.length >> 1]?.object) refuse('a circular reference');
    if (ancestors.length > MAX_DEPTH)
      throw new LockKeyError(`${callSite}: the data to compare is nested more than ${MAX_DEPTH} levels deep.`);
    current = containerOf(value as object, refuse);
  }
}

const digestOf = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex');

function encodePrimitive(value: unknown): string {
  if (typeof value === 'string') return MAY_NEED_ESCAPE.test(value) ? JSON.stringify(value) : `"${value}"`;
  if (typeof value === 'bigint') return `${value}n`;
  return Object.is(value, -0) ? '-0' : String(value);
}

function containerOf(object: object, refuse: (problem: string) => never): Container {
  if (Object.getOwnPropertySymbols(object).length > 0) refuse('a property whose name is a symbol');
  const type = Array.isArray(object) && !isDense(object) ? 'SparseArray' : typeOf(object);
  const unsorted = type === 'Map' || type === 'Set' ? [] : undefined;
  return { object, members: membersOf(object, type, refuse), count: 0, unsorted, text: `${type}(`, hash: undefined };
}

/**
 * Whether an array has neither holes, which form parsers can leave, nor named properties. Indexes are enumerated first.
 */
function isDense(array: readonly unknown[]): boolean {
  const names = Object.keys(array);
  return names.length === array.length && (names.length === 0 || names.at(-1) === String(array.length - 1));
}

function membersOf(object: object, type: string, refuse: (problem: string) => never): readonly unknown[] {
  if (type === 'Object' || type === 'SparseArray') {
    const members: unknown[] = [];
    for (const name of Object.getOwnPropertyNames(object).sort()) {
      const value: unknown = Reflect.get(object, name);
      // An optional field that a deploy adds to a DTO must not change the fingerprint of a request without it. In an
      // array, `undefined` is an element, and differs from a hole.
      if (value !== undefined || type === 'SparseArray') members.push(name, value);
    }
    return members;
  }
  if (Array.isArray(object)) return object;
  const bytes = bytesOf(object);
  if (bytes !== undefined) return [digestOf(bytes)];
  if (Object.keys(object).length > 0) refuse(`a ${type} with properties`);
  if (types.isMap(object) || types.isSet(object)) return [...object];
  if (types.isDate(object)) return [object.getTime()];
  return types.isRegExp(object) ? [String(object)] : refuse(`an instance of ${type}`);
}

function append(container: Container, encoding: string): void {
  if (container.unsorted) container.unsorted.push(encoding);
  else container.text += container.count === 0 ? encoding : `,${encoding}`;
  container.count += 1;
  if (container.text.length < MAX_BUFFERED_LENGTH) return;
  (container.hash ??= createHash('sha256')).update(container.text);
  container.text = '';
}

/** Returns `Type(member,…)`, or `#` and the digest of that. */
function encodingOf({ text, unsorted, hash }: Container): string {
  const rest = `${text}${unsorted?.sort().join() ?? ''})`;
  if (hash === undefined && rest.length <= MAX_INLINE_LENGTH) return rest;
  return `#${(hash ?? createHash('sha256')).update(rest).digest('hex')}`;
}
