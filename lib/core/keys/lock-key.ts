import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';
import { valueEncoder, type KeyValue } from './key-value.js';

/**
 * Builds a key from a tagged template literal. ``lockKey`order:${id}` `` produces the same key as
 * `@DistributedLock('order:<id>')`. Values are validated and escaped, so different values never collide.
 *
 * @throws LockKeyError if a value is `undefined`, `null`, `''`, `NaN` or an object, if two values have no separator, if
 *   a segment is empty, or if `lockKey` is not used as a tag
 */
export function lockKey(literals: TemplateStringsArray, ...values: readonly KeyValue[]): string {
  if (!Array.isArray(literals) || !('raw' in literals)) {
    throw new LockKeyError(
      `lockKey() was called with ${show(literals)}, but is a tag: write lockKey\`order:\${id}\`, without parentheses. Nothing was locked.`,
    );
  }
  const place = `lockKey\`${literals.join('${…}')}\``;
  refuseEmptySegment(literals, place);
  let key = literals[0] as string;
  values.forEach((value, index) => {
    const next = literals[index + 1] as string;
    if (next === '' && index < values.length - 1) throw missingSeparatorError(place);
    key += valueEncoder(next)(value, `value ${index + 1}`, place) + next;
  });
  return key;
}

/** Rejects a key with an empty segment. Only the literal parts need checking, because a value is never empty. */
export function refuseEmptySegment(literals: readonly string[], place: string): void {
  if (!/^:|::|:$/.test(literals.join('…'))) return;
  throw new LockKeyError(
    `${place}: the key has an empty segment, as if a value were missing: there is a ':' at its start, at its end or next to another ':'. ` +
      'Fill in the segment, or remove the colon.',
  );
}

export function missingSeparatorError(place: string): LockKeyError {
  return new LockKeyError(
    `${place}: two values have no separator, so ('1', '23') and ('12', '3') would produce the same key. Put a ':' between them.`,
  );
}
