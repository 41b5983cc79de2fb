import { createHash, hash as hashOnce, type Hash } from 'node:crypto';
import { types } from 'node:util';
import { LockKeyError } from './errors/index.js';
import { optionError } from './options/index.js';
import { unwrapBsonId } from '../utils/bson-id.js';
import { bytesOf, describeNonData, isTemporal, typeOf } from '../utils/plain-data.js';

/** Clients choose the depth of their data, which must not exhaust the stack. */
const MAX_DEPTH = 1_000;
/** A longer encoding is replaced by its digest, so that nesting does not copy it at every level. */
const MAX_INLINE_LENGTH = 256;
/** A longer encoding is hashed in parts, so that it is never in memory as a whole. */
const MAX_BUFFERED_LENGTH = 16_384;
/** Most strings have only printable ASCII, and quoting them is much faster than `JSON.stringify()`. */
const MAY_NEED_ESCAPE = /[^ !#-[\]-~]/;

/** The property names of an object, unsorted and sorted, and the text before each sorted value. */
type Shape = Readonly<Record<'names' | 'sorted' | 'labels', readonly string[]>>;

export function checkFingerprint(fingerprint: unknown, callSite: string): unknown {
  if (typeof fingerprint !== 'function' && !(fingerprint instanceof Promise)) return fingerprint;
  const what = typeof fingerprint === 'function' ? 'function' : 'promise';
  throw optionError(callSite, `fingerprint is a ${what}, but must be the value to compare`);
}

/**
 * Returns the SHA-256 of plain data and `Temporal` values, ignoring the order of properties and of the entries of maps
 * and sets. As in JSON, a property that is `undefined` counts as absent. Anything but plain data is refused: its
 * content may be hidden, as in `#private` fields.
 *
 * @param replace returns what counts in place of a value, at any depth
 */
export function fingerprintOf(data: unknown, callSite: string, replace?: (value: unknown) => unknown): string {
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
  /** By first name. The rows of a list share one shape, so its names are sorted and quoted once. */
  const shapes = new Map<string | undefined, Shape>();
  const ancestors: object[] = [];

  const encode = (given: unknown): string => {
    const value = replace ? replace(unwrapBsonId(given)) : unwrapBsonId(given);
    const problem = describeNonData(value);
    if (problem !== undefined && !isTemporal(value)) refuse(problem);
    if (typeof value !== 'object' || value === null) return encodePrimitive(value);
    return digests.get(value) ?? encodeObject(value);
  };

  const shapeOf = (object: object): Shape => {
    const names = Object.getOwnPropertyNames(object);
    const known = shapes.get(names[0]);
    if (known?.names.length === names.length && known.names.every((name, index) => name === names[index])) return known;
    const sorted = names.toSorted();
    // Unlike `+`, join() yields a flat string, which is quicker to copy.
    const shape = { names, sorted, labels: sorted.map((name) => [',', encode(name), ','].join('')) };
    shapes.set(names[0], shape);
    return shape;
  };

  /** Returns `Type(member,…)`, or `#` and the digest of that. */
  const encodeObject = (object: object): string => {
    if (ancestors.length > MAX_DEPTH) {
      if (new Set(ancestors).size < ancestors.length) refuse('a circular reference');
      throw new LockKeyError(`${callSite}: the data to compare is nested more than ${MAX_DEPTH} levels deep.`);
    }
    if (Object.getOwnPropertySymbols(object).length > 0) refuse('a property whose name is a symbol');
    const type = Array.isArray(object) && !isDense(object) ? 'SparseArray' : typeOf(object);
    const shape = type === 'Object' || type === 'SparseArray' ? shapeOf(object) : undefined;
    const members = shape?.sorted ?? membersOf(object, type, refuse);
    ancestors.push(object);
    const sorted = type === 'Map' || type === 'Set' ? members.map(encode).sort() : undefined;
    let text = `${type}(`;
    let hash: Hash | undefined;
    for (let index = 0, isFirst = true; index < members.length; index += 1) {
      const member: unknown = shape ? (object as Record<string, unknown>)[members[index] as string] : members[index];
      // An optional field that a deploy adds to a DTO must not change the fingerprint of a request without it. In an
      // array, `undefined` is an element, and differs from a hole.
      if (member === undefined && type === 'Object') continue;
      const label = shape?.labels[index] ?? ',';
      text += (isFirst ? label.slice(1) : label) + (sorted?.[index] ?? encode(member));
      isFirst = false;
      if (text.length < MAX_BUFFERED_LENGTH) continue;
      (hash ??= createHash('sha256')).update(text);
      text = '';
    }
    ancestors.pop();
    text += ')';
    if (hash === undefined && text.length <= MAX_INLINE_LENGTH) return text;
    return digests.getOrInsert(object, `#${hash?.update(text).digest('hex') ?? digestOf(text)}`);
  };

  return digestOf(encodeObject([data]));
}

const digestOf = (data: string | Uint8Array): string => hashOnce('sha256', data);

function encodePrimitive(value: unknown): string {
  if (typeof value === 'string') return MAY_NEED_ESCAPE.test(value) ? JSON.stringify(value) : `"${value}"`;
  if (typeof value === 'bigint') return `${value}n`;
  return Object.is(value, -0) ? '-0' : String(value);
}

/** Whether an array has neither holes, which form parsers leave, nor named properties. Indexes are listed first. */
function isDense(array: readonly unknown[]): boolean {
  const names = Object.keys(array);
  return names.length === array.length && (names.length === 0 || names.at(-1) === String(array.length - 1));
}

function membersOf(object: object, type: string, refuse: (problem: string) => never): readonly unknown[] {
  if (Array.isArray(object)) return object;
  if (isTemporal(object)) return [String(object)];
  const bytes = bytesOf(object);
  if (bytes !== undefined) return [digestOf(bytes)];
  if (Object.keys(object).length > 0) refuse(`a ${type} with properties`);
  if (types.isMap(object) || types.isSet(object)) return [...object];
  if (types.isDate(object)) return [object.getTime()];
  return types.isRegExp(object) ? [String(object)] : refuse(`an instance of ${type}`);
}
