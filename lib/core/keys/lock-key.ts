import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';
import { valueEncoder, type KeyValue } from './key-value.js';

/**
 * A key from a template literal, written as `@DistributedLock('order:<id>')` would write it:
 * ``lockKey`order:${id}` ``. Values are checked and escaped, so that no two sets of values give one key.
 *
 * @throws LockKeyError when a value is `undefined`, `null`, `''`, `NaN` or an object, two values touch, or it is not used as a tag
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
    if (next === '' && index < values.length - 1) throw touching(place);
    key += valueEncoder(next)(value, `value ${index + 1}`, place) + next;
  });
  return key;
}

/** @param literals the fixed texts, between the values; a value is never empty itself */
export function refuseEmptySegment(literals: readonly string[], place: string): void {
  if (!/^:|::|:$/.test(literals.join('…'))) return;
  throw new LockKeyError(
    `${place}: the key has an empty segment, as if a value were missing: there is a ':' at its start, at its end or beside another. ` +
      'Name a part, or leave it out.',
  );
}

export function touching(place: string): LockKeyError {
  return new LockKeyError(
    `${place}: two values have no separator, so ('1', '23') and ('12', '3') would be one key. Put a ':' between them.`,
  );
}
