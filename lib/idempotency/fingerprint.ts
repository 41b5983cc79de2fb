import { createHash } from 'node:crypto';
import { types } from 'node:util';
import { hasMethod, optionError } from '../core/options/index.js';

/** Returns the SHA-256 of a value, regardless of property order. @throws LockOptionsError for streams and cycles */
export function fingerprintOf(value: unknown, place: string): string {
  // Wrapped in an array, because JSON.stringify(undefined) does not return a string.
  return digestOf(JSON.stringify([canonical(value, place, [])]));
}

const digestOf = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex');

const bytesOf = (value: ArrayBufferLike | ArrayBufferView): Uint8Array =>
  ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : new Uint8Array(value);

const hasNoOrder = (value: object): boolean =>
  types.isMap(value) || types.isSet(value) || value instanceof URLSearchParams;

function canonical(value: unknown, place: string, parents: readonly object[]): unknown {
  if (typeof value === 'bigint') return { bigint: String(value) };
  if (typeof value !== 'object' || value === null) return value;
  if (parents.includes(value) || hasMethod(value, Symbol.asyncIterator) || hasMethod(value, 'arrayBuffer')) {
    throw optionError(
      place,
      'the payload contains a stream or a circular reference, so calls cannot be compared. Set fingerprint to plain data that identifies the content',
    );
  }
  const path = [...parents, value];
  const ordered = (item: unknown): unknown => canonical(item, place, path);
  if (Array.isArray(value)) return value.map(ordered);
  if (types.isAnyArrayBuffer(value) || ArrayBuffer.isView(value)) return { bytes: digestOf(bytesOf(value)) };
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return value;
  if (Symbol.iterator in value) {
    const each = [...(value as Iterable<unknown>)].map(ordered);
    return { each: hasNoOrder(value) ? each.map((item) => JSON.stringify([item])).sort() : each };
  }
  return Object.fromEntries(
    Object.entries(value)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, each]) => [name, ordered(each)]),
  );
}
