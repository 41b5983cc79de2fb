import { types } from 'node:util';
import { func, optionError } from './rules.js';

/** Converts a result that is not plain data, such as an entity. Set both functions or neither. */
export interface ResultCodec<T = unknown> {
  /* eslint-disable @typescript-eslint/no-invalid-void-type -- as methods, they accept narrower parameter types */
  /** Returns the plain data to store: primitives, object literals, arrays, dates, buffers, maps and sets. */
  serialize?(this: void, result: T): unknown;
  /** Rebuilds the result for a repeated call from what `serialize` returned. */
  deserialize?(this: void, data: unknown): T | Promise<T>;
  /* eslint-enable @typescript-eslint/no-invalid-void-type */
}

const BUILT_IN = /^(Array|Date|RegExp|Map|Set|Buffer|ArrayBuffer|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;
const converter = func('a function, because serialize and deserialize are set together');

/** @throws LockOptionsError unless both functions are set, or neither */
export function checkCodec({ serialize, deserialize }: ResultCodec, place: string): void {
  if (serialize === undefined && deserialize === undefined) return;
  converter(serialize, 'serialize', place);
  converter(deserialize, 'deserialize', place);
}

/**
 * Returns the data to store for a result.
 *
 * @throws LockOptionsError if it is not plain data
 */
export async function toData(result: unknown, { serialize }: ResultCodec, place: string): Promise<unknown> {
  const data = serialize ? await serialize(result) : result;
  const problem = findNonData(data, serialize ? 'serialize(result)' : 'result');
  if (problem === undefined) return data;
  throw optionError(place, `${problem}, which cannot be stored. Return plain data, or set serialize and deserialize`);
}

export function fromData(data: unknown, { deserialize }: ResultCodec): unknown {
  return deserialize ? deserialize(data) : data;
}

/** Describes the first part of `value` that a structured clone would change or refuse. */
export function findNonData(value: unknown, path: string, seen = new Set<object>()): string | undefined {
  if (typeof value === 'function' || typeof value === 'symbol') return `${path} is a ${typeof value}`;
  if (typeof value !== 'object' || value === null || seen.has(value)) return undefined;
  seen.add(value);
  // Prototypes are not compared by identity, which differs between realms.
  const prototype = Object.getPrototypeOf(value) as { readonly constructor?: { readonly name: string } } | null;
  const type = prototype?.constructor?.name ?? 'Object';
  const isLiteral = prototype === null || Object.getPrototypeOf(prototype) === null;
  // Fake timers replace Date with a subclass.
  const isBuiltIn = BUILT_IN.test(type) || prototype === Date.prototype;
  if (!isLiteral && !isBuiltIn) return `${path} is an instance of ${type}`;
  if (ArrayBuffer.isView(value)) return undefined;
  if (isLiteral && 'toJSON' in value && typeof value.toJSON === 'function') return `${path}.toJSON is a function`;
  for (const [name, item] of Object.entries(types.isMap(value) || types.isSet(value) ? [...value] : value)) {
    const problem = findNonData(item, `${path}.${name}`, seen);
    if (problem !== undefined) return problem;
  }
  return undefined;
}
