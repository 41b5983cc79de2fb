import { unwrapBsonId } from '../../utils/bson-id.js';
import { isTemporal, isTemporalDuration } from '../../utils/plain-data.js';
import { show, showKey } from '../../utils/show.js';
import { LockKeyError } from '../errors/index.js';
import { hasMethod, isObject } from '../options/rules.js';

/**
 * A placeholder that was not substituted. It cannot match a value, because {@link valueEncoder} escapes `<` and `{`.
 */
const PLACEHOLDER = /<[\p{ID_Start}$_\d][\p{ID_Continue}$.-]*>|\$\{/u;

/**
 * A client often chooses a key. V8 hashes a string of more than 16,383 characters by its length alone, so such keys
 * would collide in every `Map`, and stall the event loop. The limit leaves room for the encoding of a record's key.
 */
export const MAX_KEY_LENGTH = 2_048;

/**
 * The prefix of all that jobs store. No lock key can start with it, because `checkKey()` takes it for a placeholder.
 */
export const CLAIM_PREFIX = '<tick>:';
/** Each key of a call takes a queue, a lease and a request to the store, and a client may choose their number too. */
const MAX_KEYS = 1_000;

/**
 * Validates a key that the application built.
 *
 * @param several advice on how to lock several keys, shown if `key` is an array
 * @throws LockKeyError unless `key` is a non-empty, well-formed string of limited length, without a placeholder
 */
export function checkKey(key: unknown, callSite: string, several?: string): string {
  const text = checkText(key, callSite, several);
  const placeholder = PLACEHOLDER.exec(text)?.[0];
  if (placeholder === undefined) return text;
  throw new LockKeyError(
    `${callSite}: the key ${showKey(text)} has ${placeholder === '${' ? "a '${'" : `'${placeholder}'`}, which is not substituted here, so all calls would share one key. ` +
      'Write lockKey`order:${id}`, with backticks. Nothing was locked.',
  );
}

/** Like {@link checkKey}, for a key from an external source, which may contain text that looks like a placeholder. */
export function checkText(key: unknown, callSite: string, several?: string): string {
  if (Array.isArray(key) && several !== undefined) {
    throw new LockKeyError(`${callSite} takes one key, and was given an array. ${several} Nothing was locked.`);
  }
  if (typeof key !== 'string' || key === '') {
    throw new LockKeyError(`${callSite}: the key is ${show(key)}, but must be a non-empty string. Nothing was locked.`);
  }
  checkLength(key, 'the key', callSite);
  // A lone surrogate is encoded as U+FFFD on the wire, so two different keys could collide.
  if (!key.isWellFormed()) {
    throw new LockKeyError(
      `${callSite}: the key contains half of a surrogate pair, which cannot be encoded as UTF-8. Nothing was locked.`,
    );
  }
  return key;
}

/**
 * Returns a key, or a value that becomes part of one, unless it is too long.
 *
 * @throws LockKeyError if `text` has more than {@link MAX_KEY_LENGTH} characters
 */
export function checkLength(text: string, name: string, callSite: string): string {
  if (text.length <= MAX_KEY_LENGTH) return text;
  throw new LockKeyError(
    `${callSite}: ${name} ${showKey(text)} has ${text.length} characters, but a key can have at most ${MAX_KEY_LENGTH} after escaping. ` +
      "Replace a long value with its hash, as in crypto.hash('sha256', value). Nothing was locked.",
  );
}

/** @throws LockKeyError if a list of keys is empty, or has more than {@link MAX_KEYS} entries */
export function checkCount({ length }: readonly unknown[], callSite: string): void {
  if (length === 0) {
    throw new LockKeyError(`${callSite}: the list of keys is empty, so there is nothing to lock. Nothing was locked.`);
  }
  if (length > MAX_KEYS) {
    throw new LockKeyError(
      `${callSite}: the list has ${length} keys, but one call can lock at most ${MAX_KEYS}. ` +
        'Work in batches. Nothing was locked.',
    );
  }
}

/**
 * Validates one key or an array of keys, and returns an array.
 *
 * @throws LockKeyError if a key is invalid, or the array is empty or too long
 */
export function checkKeys(keys: unknown, callSite: string): readonly string[] {
  // A promise is refused below. If it rejects, that must not become an unhandled rejection.
  if (keys instanceof Promise) keys.catch(() => undefined);
  if (!Array.isArray(keys)) return [checkKey(keys, callSite)];
  checkCount(keys, callSite);
  // Copied, because the caller may modify its array while the call waits.
  const checked = keys.slice() as string[];
  for (const key of checked) checkKey(key, callSite);
  return checked;
}

/**
 * The types of value that can be interpolated into a key.
 *
 * A BSON `ObjectId` or `UUID` gives the same key as its hex string. A `Temporal` date or time gives its ISO text, in
 * UTC if it has a time zone. For any other object, use the property that identifies it, and for a `Date`, its
 * `toISOString()`.
 */
export type KeyValue =
  | string
  | number
  | bigint
  | boolean
  | { readonly _bsontype: string; toHexString(): string }
  | { readonly [Symbol.toStringTag]: `Temporal.${'Instant' | 'ZonedDateTime' | `Plain${string}`}` };

/** Validates and escapes one value for use in a key. */
type EncodeValue = (value: unknown, name: string, callSite: string) => string;

/** A value in a key, and the literal text that follows it. */
interface KeyPart<Source> {
  /** The name of the value, for error messages. */
  readonly name: string;
  readonly read: (source: Source) => unknown;
  readonly next: string;
}

/**
 * Creates the function that fills in a template. That function validates and escapes each value, and checks the length
 * of the result.
 *
 * @param start the literal text before the first value
 * @param subject what error messages call the result
 */
export function keyBuilder<Source>(
  start: string,
  parts: readonly KeyPart<Source>[],
  callSite: string,
  subject = 'the key',
): (source: Source) => string {
  const encoded = parts.map((part) => ({ ...part, encode: valueEncoder(part.next) }));
  return (source) => {
    let key = start;
    for (const { name, read, next, encode } of encoded) key += encode(read(source), name, callSite) + next;
    return checkLength(key, subject, callSite);
  };
}

const COLON = 0x3a;

/**
 * Creates an encoder for values that are followed by the literal `next`.
 *
 * The end of a value must be unambiguous, or `('x:y', 'z')` and `('x', 'y:z')` would produce the same key. The encoder
 * therefore percent-escapes `:`, `%`, control characters and the first character of `next`. It also escapes `<` and
 * `{`, which would look like an unsubstituted placeholder.
 */
function valueEncoder(next: string): EncodeValue {
  const stop = (next.codePointAt(0) ?? COLON).toString(16);
  const special = new RegExp(`[%:<{\\u0000-\\u001f\\u007f\\u{${stop}}]`, 'gu');
  return (value, name, callSite) => {
    const text = textOf(unwrapBsonId(value), name, callSite);
    // Most values need no escaping, and search() is cheaper than replace() with a function.
    return text.search(special) === -1 ? text : text.replace(special, percentEscape);
  };
}

/**
 * Rejects a number that may be a rounded ID, and so the key of another ID too.
 *
 * @throws LockKeyError if `value` is an integer outside the safe range
 */
export function refuseUnsafeInteger(value: unknown, name: string, callSite: string): void {
  if (!Number.isInteger(value) || Number.isSafeInteger(value)) return;
  throw new LockKeyError(
    `${callSite}: ${name} is ${show(value)}, which is not a safe integer, so different IDs may have been rounded to it. ` +
      'Keep the ID as a string from its source on: JSON.parse(), ParseIntPipe and Number() round it. Nothing was locked.',
  );
}

function textOf(value: unknown, name: string, callSite: string): string {
  refuseUnsafeInteger(value, name, callSite);
  // Escaping a megabyte would block the event loop, only for the key to be refused.
  if (typeof value === 'string') checkLength(value, name, callSite);
  if (typeof value === 'string' ? value !== '' && value.isWellFormed() : isScalar(value)) return String(value);
  // Unlike the other `Temporal` values, equal durations can have different texts.
  if (isTemporal(value) && !isTemporalDuration(value)) return String(value.toInstant?.() ?? value);
  throw new LockKeyError(
    `${callSite}: ${name} is ${show(value)}, but must be a non-empty string, a finite number, a bigint, a boolean or an ObjectId. ` +
      `${adviceFor(value)}Nothing was locked.`,
  );
}

function adviceFor(value: unknown): string {
  if (!isObject(value) || Array.isArray(value)) return '';
  if (isTemporalDuration(value)) return "Use its total('seconds'). ";
  // The toString() of a date depends on the time zone, and that of most objects is the same for all of them.
  if (hasMethod(value, 'toISOString'))
    return 'Use its toISOString(), as in the key function (day: Date) => lockKey`report:${day.toISOString()}`. ';
  // The brand of the package `long`. Its properties are halves of the number, so neither identifies it.
  if (value['__isLong__'] === true) {
    return (
      'For an int64 of gRPC, use a key function such as (order: { id: object }) => lockKey`order:${order.id.toString()}`, ' +
      'or make every int64 a string with loader: { longs: String } in the options of the transport. '
    );
  }
  return 'Name the property that identifies it. ';
}

function isScalar(value: unknown): value is number | bigint | boolean {
  return Number.isFinite(value) || typeof value === 'bigint' || typeof value === 'boolean';
}

function percentEscape(character: string): string {
  const code = character.charCodeAt(0);
  if (code > 127) return encodeURIComponent(character);
  return `%${code.toString(16).toUpperCase().padStart(2, '0')}`;
}

/**
 * Builds a key from a tagged template literal. ``lockKey`order:${id}` `` produces the same key as
 * `@DistributedLock('order:<id>')`. Values are validated and escaped, so different values never collide.
 *
 * A value has its `:`, `%`, `<`, `{` and control characters percent-escaped, and also the character that follows it in
 * the template. A key with an unresolved placeholder, such as `'order:<id>'` in plain quotes, is refused by
 * `LockService`.
 *
 * However a key was built, each UUID with hyphens and each run of exactly 24 or 32 hexadecimal digits is locked in
 * lower case. Put a `:` before and after such an ID: directly after `cache`, the `e` would count as one of its digits.
 *
 * @throws LockKeyError if a value is `undefined`, `null`, `''`, `NaN`, an unsafe integer or not a {@link KeyValue}, if
 *   the escaped key has more than 2,048 characters, if two values have no separator, if a segment is empty, or if
 *   `lockKey` is not used as a tag
 */
export function lockKey(literals: TemplateStringsArray, ...values: readonly KeyValue[]): string {
  let build = tagBuilders.get(literals);
  if (build === undefined) {
    build = tagBuilder(literals);
    tagBuilders.set(literals, build);
  }
  return build(values);
}

type BuildKey = (values: readonly KeyValue[]) => string;

/**
 * Caches a builder for each place that uses {@link lockKey}, which makes a call several times faster. A key function
 * runs for every item of a client's list before that list can be refused, and blocks the event loop meanwhile.
 */
const tagBuilders = new WeakMap<TemplateStringsArray, BuildKey>();

function tagBuilder(literals: TemplateStringsArray): BuildKey {
  if (!Array.isArray(literals) || !('raw' in literals)) {
    throw new LockKeyError(
      `lockKey() was called with ${show(literals)}, but is a tag: write lockKey\`order:\${id}\`, without parentheses. Nothing was locked.`,
    );
  }
  const callSite = `lockKey\`${literals.join('${…}')}\``;
  refuseEmptySegment(literals, callSite);
  const [start = '', ...rest] = literals as readonly string[];
  if (rest.slice(0, -1).includes('')) throw missingSeparatorError(callSite);
  const parts = rest.map((next, index) => ({
    name: `value ${index + 1}`,
    read: (values: readonly KeyValue[]) => values[index],
    next,
  }));
  return keyBuilder(start, parts, callSite);
}

/** Rejects a key with an empty segment. Only the literal parts need checking, because a value is never empty. */
export function refuseEmptySegment(literals: readonly string[], callSite: string): void {
  if (!/^:|::|:$/.test(literals.join('…'))) return;
  throw new LockKeyError(
    `${callSite}: the key has an empty segment, as if a value were missing: there is a ':' at its start, at its end or next to another ':'. ` +
      'Fill in the segment, or remove the colon.',
  );
}

export function missingSeparatorError(callSite: string): LockKeyError {
  return new LockKeyError(
    `${callSite}: two values have no separator, so ('1', '23') and ('12', '3') would produce the same key. Put a ':' between them.`,
  );
}
