import { types } from 'node:util';
import { func, optionError } from './rules.js';

// Plain data is what a structured clone preserves: primitives, object literals, arrays, dates, regular expressions,
// binary data, maps and sets. Clients choose its depth, so nothing here is recursive.

const BUILT_IN = /^(Array|Date|RegExp|Map|Set|Buffer|ArrayBuffer|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;

/** Returns the built-in type of an object, such as `Array`, `Map` or `Object`. */
export function typeOf(object: object): string {
  return Array.isArray(object) ? 'Array' : Object.prototype.toString.call(object).slice('[object '.length, -1);
}

/** Returns the bytes of a Buffer, a typed array or an ArrayBuffer, and `undefined` for any other value. */
export function bytesOf(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isArrayBuffer(value) ? new Uint8Array(value) : undefined;
}

/** Describes a value that is not plain data, such as `'an instance of Order'`. Does not examine its members. */
export function describeNonData(value: unknown): string | undefined {
  if (typeof value === 'function' || typeof value === 'symbol') return `a ${typeof value}`;
  if (typeof value !== 'object' || value === null) return undefined;
  const prototype = Object.getPrototypeOf(value) as { readonly constructor?: { readonly name: string } } | null;
  // Fake timers replace Date with a subclass.
  if (prototype === Object.prototype || prototype === Array.prototype || prototype === Date.prototype) return undefined;
  // Other realms have prototypes of their own.
  const isLiteral =
    prototype === null || (Object.getPrototypeOf(prototype) === null && Object.keys(prototype).length === 0);
  if (isLiteral) return undefined;
  const type = prototype.constructor?.name ?? 'Object';
  // An application can have a class of its own with such a name.
  return BUILT_IN.test(type) && typeOf(value) !== 'Object' ? undefined : `an instance of ${type}`;
}

/** Returns the path of a part of `value` that is not plain data, and its kind, such as `'an instance of Order'`. */
export function findNonData(
  value: unknown,
  path: string,
): { readonly path: string; readonly kind: string } | undefined {
  for (const part of partsOf(value, path)) {
    const kind = describeNonData(part.value);
    if (kind !== undefined) return { path: part.path, kind };
  }
  return undefined;
}

/**
 * Returns the size of plain data in bytes: that of its binary data, and of its other values and its property names as
 * UTF-8.
 */
export function sizeOf(data: unknown): number {
  let size = 0;
  for (const { name, value } of partsOf(data, '')) {
    const isContainer = typeof value === 'object' && value !== null && !types.isDate(value) && !types.isRegExp(value);
    // eslint-disable-next-line @typescript-eslint/no-base-to-string -- other objects are containers
    const own = isContainer ? (bytesOf(value)?.length ?? 0) : Buffer.byteLength(String(value));
    // The added byte keeps a list of empty values from being free.
    size += Buffer.byteLength(name) + own + 1;
  }
  return size;
}

interface Part {
  readonly path: string;
  /** The name of the property, or `''` for an element. */
  readonly name: string;
  readonly value: unknown;
}

/** Yields a value and everything in it. The members of an object are visited once, however often it is referenced. */
function* partsOf(root: unknown, rootPath: string): Generator<Part> {
  const seen = new Set<object>();
  const parts: Part[] = [{ path: rootPath, name: '', value: root }];
  for (const part of parts) {
    yield part;
    const { path, value } = part;
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || seen.has(value)) continue;
    seen.add(value);
    const members = types.isMap(value) || types.isSet(value) ? [...value] : value;
    for (const [name, member] of Object.entries(members))
      parts.push({ path: `${path}.${name}`, name: Array.isArray(members) ? '' : name, value: member });
  }
}

/** Converts a result that is not plain data, such as an entity. Set both functions or neither. */
export interface ResultCodec<T = unknown> {
  /* eslint-disable @typescript-eslint/no-invalid-void-type -- as methods, they accept narrower parameter types */
  /** Returns the plain data to store: primitives, object literals, arrays, dates, buffers, maps and sets. */
  serialize?(this: void, result: T): unknown;
  /** Rebuilds the result for a repeated call from what `serialize` returned. */
  deserialize?(this: void, data: unknown): T | Promise<T>;
  /* eslint-enable @typescript-eslint/no-invalid-void-type */
}

const converter = func('a function, because serialize and deserialize are set together');

/** @throws LockOptionsError unless both functions are set, or neither */
export function checkCodec({ serialize, deserialize }: ResultCodec, callSite: string): void {
  if (serialize === undefined && deserialize === undefined) return;
  converter(serialize, 'serialize', callSite);
  converter(deserialize, 'deserialize', callSite);
}

/**
 * Returns the data to store for a result.
 *
 * @throws LockOptionsError if it is not plain data
 */
export async function toData(result: unknown, { serialize }: ResultCodec, callSite: string): Promise<unknown> {
  const data = serialize ? await serialize(result) : result;
  const problem = findNonData(data, serialize ? 'serialize(result)' : 'result');
  if (problem === undefined) return data;
  throw optionError(
    callSite,
    `${problem.path} is ${problem.kind}, which cannot be stored. Return plain data, or set serialize and deserialize`,
  );
}

export function fromData(data: unknown, { deserialize }: ResultCodec): unknown {
  return deserialize ? deserialize(data) : data;
}
