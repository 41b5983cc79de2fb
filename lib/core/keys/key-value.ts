import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';
import { isObject } from '../options/rules.js';

/** The types of value that can be interpolated into a key. */
export type KeyValue = string | number | bigint | boolean;

/** Validates and escapes one value for use in a key. */
export type EncodeValue = (value: unknown, name: string, place: string) => string;

const COLON = 0x3a;

/**
 * Creates an encoder for values that are followed by the literal `next`.
 *
 * The end of a value must be unambiguous, or `('x:y', 'z')` and `('x', 'y:z')` would produce the same key. The encoder
 * therefore percent-escapes `:`, `%`, control characters and the first character of `next`. It also escapes `<` and
 * `{`, which would look like an unsubstituted placeholder.
 */
export function valueEncoder(next: string): EncodeValue {
  const stop = (next.codePointAt(0) ?? COLON).toString(16);
  const special = new RegExp(`[%:<{\\u0000-\\u001f\\u007f\\u{${stop}}]`, 'gu');
  return (value, name, place) => {
    const text = textOf(value, name, place);
    // Most values need no escaping, and search() is cheaper than replace() with a function.
    return text.search(special) === -1 ? text : text.replace(special, percentEscape);
  };
}

function textOf(value: unknown, name: string, place: string): string {
  if (typeof value === 'string' ? value !== '' && value.isWellFormed() : isScalar(value)) return String(value);
  const fix =
    isObject(value) && !Array.isArray(value)
      ? 'Name one of its properties. For an ID object such as an ObjectId, convert it in a key function: (id) => lockKey`order:${id.toString()}`. '
      : '';
  throw new LockKeyError(
    `${place}: ${name} is ${show(value)}, but must be a non-empty string, a finite number, a bigint or a boolean. ` +
      `${fix}Nothing was locked.`,
  );
}

function isScalar(value: unknown): value is number | bigint | boolean {
  return Number.isFinite(value) || typeof value === 'bigint' || typeof value === 'boolean';
}

function percentEscape(character: string): string {
  const code = character.charCodeAt(0);
  if (code > 127) return encodeURIComponent(character);
  return `%${code.toString(16).toUpperCase().padStart(2, '0')}`;
}
