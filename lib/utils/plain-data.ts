import { types } from 'node:util';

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
