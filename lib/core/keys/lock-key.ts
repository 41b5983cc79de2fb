import { unwrapBsonId } from '../../utils/bson-id.js';
import { isTemporal, isTemporalDuration } from '../../utils/plain-data.js';
import { show, showKey } from '../../utils/show.js';
import { LockKeyError } from '../errors/index.js';
import { hasMethod, isObject } from '../options/rules.js';

/** A placeholder that was not substituted. It cannot match a value, in which `<` and `{` are escaped. */
const PLACEHOLDER = /<[\p{ID_Start}$_\d][\p{ID_Continue}$.-]*>|\$\{/u;

/**
 * V8 hashes a string of more than 16,383 characters by its length alone, so a client's long keys would collide in every
 * `Map`, and stall the event loop. The limit leaves room for the encoding of a record's key.
 */
export const MAX_KEY_LENGTH = 2_048;

/** The prefix of all that jobs store. `checkKey()` takes it for a placeholder, so no lock key can have it. */
export const CLAIM_PREFIX = '<tick>:';
/** A client may choose the number of keys, and each takes a queue, a lease and a request. */
const MAX_KEYS = 1_000;

/** Validates a key that the application built. `several` is the advice to show for an array. */
export function checkKey(key: unknown, callSite: string, several?: string): string {
  const text = checkText(key, callSite, several);
  const placeholder = PLACEHOLDER.exec(text)?.[0];
  if (placeholder === undefined) return text;
  throw new LockKeyError(
    `${callSite}: the key ${showKey(text)} has ${placeholder === '${' ? "a '${'" : `'${placeholder}'`}, which is not substituted here, so all calls would share one key. ` +
      'Write lockKey`order:${id}`, with backticks. Nothing was locked.',
  );
}

/** Like {@link checkKey}, for an external key, which may look like a placeholder. */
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

export function checkLength(text: string, name: string, callSite: string): string {
  if (text.length <= MAX_KEY_LENGTH) return text;
  throw new LockKeyError(
    `${callSite}: ${name} ${showKey(text)} has ${text.length} characters, but a key can have at most ${MAX_KEY_LENGTH} after escaping. ` +
      "Replace a long value with its hash, as in crypto.hash('sha256', value). Nothing was locked.",
  );
}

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
 * A value in a key. A BSON `ObjectId` or `UUID` gives its hex string. A `Temporal` date or time gives its ISO text, in
 * UTC if it has a time zone.
 */
export type KeyValue =
  | string
  | number
  | bigint
  | boolean
  | { readonly _bsontype: string; toHexString(): string }
  | { readonly [Symbol.toStringTag]: `Temporal.${'Instant' | 'ZonedDateTime' | `Plain${string}`}` };

type EncodeValue = (value: unknown, name: string, callSite: string) => string;

/** A value in a key, and the literal text that follows it. */
interface KeyPart<Source> {
  readonly name: string;
  readonly read: (source: Source) => unknown;
  readonly next: string;
}

/** Creates the function that fills in a template, validating and escaping each value. */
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
 * Creates an encoder for values that are followed by the literal `next`. It escapes `:` and the first character of
 * `next`, or `('x:y', 'z')` and `('x', 'y:z')` would give one key. It also escapes `<` and `{`, which would look like a
 * placeholder.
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
 * `@DistributedLock('order:<id>')`. Values are validated and escaped, so different values never collide. In a value,
 * `:`, `%`, `<`, `{`, control characters and the character that follows it in the template are percent-escaped.
 *
 * In any key, UUIDs and runs of exactly 24 or 32 hexadecimal digits are locked in lower case. Put a `:` before and
 * after such an ID: directly after `cache`, the `e` would count as one of its digits.
 *
 * @throws LockKeyError if a value is missing, empty, `NaN`, an unsafe integer or not a {@link KeyValue}, or if the key
 * is malformed or exceeds 2,048 characters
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
 * Makes {@link lockKey} several times faster. That matters because a key function blocks the event loop for every item
 * of a client's list before the list can be refused.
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

/** Only the literal parts need checking, because a value is never empty. */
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
