import { types } from 'node:util';
import { hasMethod } from '../core/options/index.js';

interface ClassTransformer {
  instanceToPlain(value: unknown): unknown;
}

/** What Nest's own serializer uses. The `try` lets a bundler continue without it. */
let transformer: Promise<ClassTransformer | undefined> | undefined;

async function load(): Promise<ClassTransformer | undefined> {
  try {
    return await import('class-transformer');
  } catch {
    return undefined;
  }
}

/**
 * A result as it may be stored, which is nearly what a client gets: `toJSON()` is respected, functions, streams and connections in it are left
 * out, and an instance of a class is a plain object without the fields that `@Exclude()` hides. Dates, bigints, buffers, maps and sets stay.
 *
 * @throws when it is a stream or the like itself
 */
export async function serialized(value: unknown): Promise<unknown> {
  if (isLive(value)) throw new Error(`it is a ${(value as object).constructor.name}. Return data`);
  const parts = new Map<unknown, unknown>();
  const data = dataOf(value, parts);
  if (!hasInstances(data)) return data;
  const found = await (transformer ??= load());
  if (!found) return data;
  // class-transformer hides nothing in a map that is a field of an instance. Only copies are changed.
  for (const part of parts.values()) {
    if (types.isMap(part) && !parts.has(part))
      part.forEach((each, key) => part.set(key, plainOf(each, found, new Map())));
  }
  return plainOf(data, found, new Map());
}

/**
 * The value itself where nothing has to be left out: getters of a class may need the instance.
 *
 * @param seen what has been made of each object, inner ones first: one may be there several times
 */
function dataOf(value: unknown, seen: Map<unknown, unknown>): unknown {
  if (typeof value === 'function' || typeof value === 'symbol') return undefined;
  if (typeof value !== 'object' || value === null || isBuiltIn(value)) return value;
  if (!seen.has(value)) {
    // For a circle, and for a toJSON() that returns its object.
    seen.set(value, value);
    const data = dataOfObject(value, seen);
    seen.delete(value);
    seen.set(value, data);
  }
  return seen.get(value);
}

function dataOfObject(value: object, seen: Map<unknown, unknown>): unknown {
  if (types.isPromise(value) || isLive(value)) return undefined;
  if (Array.isArray(value)) return value.map((each) => dataOf(each, seen));
  if (types.isMap(value)) return new Map([...value].map(([key, each]) => [dataOf(key, seen), dataOf(each, seen)]));
  if (types.isSet(value)) return new Set([...value].map((each) => dataOf(each, seen)));
  if (hasMethod(value, 'toJSON')) return dataOf((value as { toJSON(): unknown }).toJSON(), seen);
  const entries = Object.entries(value).map(([name, each]) => [name, each, dataOf(each, seen)] as const);
  if (entries.every(([, before, after]) => before === after)) return value;
  const copy = Object.create(Object.getPrototypeOf(value) as object | null) as object;
  for (const [name, , after] of entries) if (after !== undefined) Reflect.set(copy, name, after);
  return copy;
}

/** A stream, an Observable, a connection, a `StreamableFile` or what `fetch()` returns. */
function isLive(value: unknown): boolean {
  return ['pipe', 'subscribe', 'emit', 'getStream', 'arrayBuffer'].some((method) => hasMethod(value, method));
}

function isBuiltIn(value: object): boolean {
  return (
    types.isDate(value) ||
    types.isRegExp(value) ||
    types.isNativeError(value) ||
    types.isBoxedPrimitive(value) ||
    types.isAnyArrayBuffer(value) ||
    ArrayBuffer.isView(value)
  );
}

function hasInstances(value: unknown, seen = new Set<unknown>()): boolean {
  if (typeof value !== 'object' || value === null || seen.has(value) || isBuiltIn(value)) return false;
  seen.add(value);
  if (isInstance(value)) return true;
  const parts = types.isMap(value) ? [...value].flat() : types.isSet(value) ? [...value] : Object.values(value);
  return parts.some((each) => hasInstances(each, seen));
}

/** A copy in which each instance of a class is a plain object. Maps and sets stay what they are. */
function plainOf(value: unknown, transformer: ClassTransformer, seen: Map<unknown, unknown>): unknown {
  if (typeof value !== 'object' || value === null || isBuiltIn(value)) return value;
  if (seen.has(value)) return seen.get(value);
  if (isInstance(value)) return transformer.instanceToPlain(value);
  const plain = (each: unknown): unknown => plainOf(each, transformer, seen);
  const copy = Array.isArray(value) ? [] : types.isMap(value) ? new Map() : types.isSet(value) ? new Set() : {};
  // Before it is filled: a circle must lead to the copy, because the original has the hidden fields.
  seen.set(value, copy);
  if (types.isMap(value)) value.forEach((each, key) => (copy as Map<unknown, unknown>).set(plain(key), plain(each)));
  else if (types.isSet(value)) value.forEach((each) => (copy as Set<unknown>).add(plain(each)));
  else {
    // Defined, not assigned: a field may be named `__proto__`.
    const fields = Object.fromEntries(Object.entries(value).map(([name, each]) => [name, plain(each)]));
    Object.defineProperties(copy, Object.getOwnPropertyDescriptors(fields));
  }
  return copy;
}

function isInstance(value: object): boolean {
  if (Array.isArray(value) || types.isMap(value) || types.isSet(value)) return false;
  const { constructor } = Object(Object.getPrototypeOf(value)) as { constructor?: { name?: string } };
  return constructor !== undefined && constructor.name !== 'Object';
}
