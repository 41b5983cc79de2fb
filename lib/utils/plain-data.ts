import { types } from 'node:util';

// Plain data is what a structured clone preserves: primitives, object literals, arrays, dates, regular expressions,
// binary data, maps and sets. Clients choose its depth, so nothing here is recursive.

const BUILT_IN = /^(Array|Date|RegExp|Map|Set|Buffer|ArrayBuffer|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;

/** Returns the built-in type of an object, such as `Array`, `Map` or `Object`. */
export function typeOf(object: object): string {
  if (Array.isArray(object)) return 'Array';
  const tag = Object.prototype.toString.call(object);
  // A literal is much quicker to compare than a slice.
  return tag === '[object Object]' ? 'Object' : tag.slice('[object '.length, -1);
}

/** Whether a value is a `Temporal` object, possibly of a polyfill. */
export function isTemporal(value: unknown): value is { toString(): string; toInstant?(): { toString(): string } } {
  return typeof value === 'object' && value !== null && typeOf(value).startsWith('Temporal.');
}

export function isTemporalDuration(value: unknown): value is Temporal.Duration {
  return isTemporal(value) && typeOf(value) === 'Temporal.Duration';
}

export function bytesOf(value: unknown): Uint8Array | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
  return types.isArrayBuffer(value) ? new Uint8Array(value) : undefined;
}

/** Describes a value that is not plain data, without examining its members. */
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

interface NonData {
  readonly path: string;
  readonly kind: string;
}

interface Level {
  readonly members: Readonly<Record<string, unknown>>;
  /** An array's names are listed only after its elements, because that is slow. */
  names: readonly string[] | undefined;
  visited: number;
}

/**
 * Measures a value in bytes, with text and property names as UTF-8. Stops at a part that is not plain data, or above
 * `maxSize`. A shared object's members count once.
 */
export function examine(root: unknown, path: string, maxSize = Infinity): { size: number; nonData?: NonData } {
  const seen = new Set<object>();
  const levels: Level[] = [];
  let size = 0;
  for (let value = root; ;) {
    const kind = describeNonData(value);
    if (kind !== undefined) {
      const steps = levels.map(({ names, visited }) => names?.[visited - 1] ?? visited - 1);
      return { size, nonData: { path: [path, ...steps].join('.'), kind } };
    }
    // The added byte keeps a list of empty values from being free.
    size += ownSizeOf(value) + 1;
    if (size > maxSize) return { size };
    if (typeof value === 'object' && value !== null && !ArrayBuffer.isView(value) && !seen.has(value)) {
      seen.add(value);
      const members = types.isMap(value) || types.isSet(value) ? [...value] : value;
      levels.push({ members: members as Level['members'], names: undefined, visited: 0 });
    }
    let [level, name] = [levels.at(-1), undefined as string | number | undefined];
    for (; level !== undefined && (name = nextNameOf(level)) === undefined; level = levels.at(-1)) levels.pop();
    if (level === undefined || name === undefined) return { size };
    if (!Array.isArray(level.members)) size += Buffer.byteLength(name as string);
    value = level.members[name];
  }
}

function nextNameOf(level: Level): string | number | undefined {
  const { members } = level;
  const index = level.visited++;
  if (level.names === undefined && Array.isArray(members) && index in members) return index;
  return (level.names ??= Object.keys(members))[index];
}

function ownSizeOf(value: unknown): number {
  const isContainer = typeof value === 'object' && value !== null && !types.isDate(value) && !types.isRegExp(value);
  // eslint-disable-next-line @typescript-eslint/no-base-to-string -- other objects are containers
  return isContainer ? (bytesOf(value)?.length ?? 0) : Buffer.byteLength(String(value));
}

export const findNonData = (value: unknown, path: string): NonData | undefined => examine(value, path).nonData;

export const sizeOf = (data: unknown): number => examine(data, '').size;
