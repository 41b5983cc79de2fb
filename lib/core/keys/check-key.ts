import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';

/**
 * A placeholder that was not substituted. It cannot match a value, because {@link valueEncoder} escapes `<` and `{`.
 */
const PLACEHOLDER = /<[\p{ID_Start}$_\d][\p{ID_Continue}$.-]*>|\$\{/u;

/**
 * Validates a key that the application built.
 *
 * @param several advice on how to lock several keys, shown if `key` is an array
 * @throws LockKeyError unless `key` is a non-empty, well-formed string without a placeholder
 */
export function checkKey(key: unknown, place: string, several?: string): string {
  const text = checkText(key, place, several);
  const placeholder = PLACEHOLDER.exec(text)?.[0];
  if (placeholder === undefined) return text;
  throw new LockKeyError(
    `${place}: the key '${text}' has ${placeholder === '${' ? "a '${'" : `'${placeholder}'`}, which is not substituted here, so all calls would share one key. ` +
      'Write lockKey`order:${id}`, with backticks. Nothing was locked.',
  );
}

/** Like {@link checkKey}, for a key from an external source, which may contain text that looks like a placeholder. */
export function checkText(key: unknown, place: string, several?: string): string {
  if (Array.isArray(key) && several !== undefined) {
    throw new LockKeyError(`${place} takes one key, and was given an array. ${several} Nothing was locked.`);
  }
  if (typeof key !== 'string' || key === '') {
    throw new LockKeyError(`${place}: the key is ${show(key)}, but must be a non-empty string. Nothing was locked.`);
  }
  // A lone surrogate is encoded as U+FFFD on the wire, so two different keys could collide.
  if (!key.isWellFormed()) {
    throw new LockKeyError(
      `${place}: the key contains half of a surrogate pair, which cannot be encoded as UTF-8. Nothing was locked.`,
    );
  }
  return key;
}

/**
 * Validates one key or an array of keys, and returns an array.
 *
 * @throws LockKeyError if a key is invalid or the array is empty
 */
export function checkKeys(keys: unknown, place: string): readonly string[] {
  // A promise is refused below. If it rejects, that must not become an unhandled rejection.
  if (keys instanceof Promise) keys.catch(() => undefined);
  if (!Array.isArray(keys)) return [checkKey(keys, place)];
  if (keys.length === 0) {
    throw new LockKeyError(`${place}: the list of keys is empty, so there is nothing to lock. Nothing was locked.`);
  }
  // Copied, because the caller may modify its array while the call waits.
  const checked = keys.slice() as string[];
  for (const key of checked) checkKey(key, place);
  return checked;
}
