import { LockKeyError } from '../errors/index.js';
import { show } from '../options/duration.js';

/** What a decorator or JavaScript would have filled in. {@link valueEncoder} escapes its first character in values. */
const PLACEHOLDER = /<[\p{ID_Start}$_\d][\p{ID_Continue}$.-]*>|\$\{/u;

/**
 * A key that the application has written.
 *
 * @param several what takes several keys instead
 * @throws LockKeyError unless it is a non-empty, well-formed text without a placeholder
 */
export function checkKey(key: unknown, place: string, several?: string): string {
  const text = checkText(key, place, several);
  const placeholder = PLACEHOLDER.exec(text)?.[0];
  if (placeholder === undefined) return text;
  throw new LockKeyError(
    `${place}: the key '${text}' has ${placeholder === '${' ? "a '${'" : `'${placeholder}'`}, which nothing fills in here, so every call would have one key. ` +
      'Write lockKey`order:${id}`, with backticks. Nothing was locked.',
  );
}

/** The same for a key from elsewhere, which may have any characters. */
export function checkText(key: unknown, place: string, several?: string): string {
  if (Array.isArray(key) && several !== undefined) {
    throw new LockKeyError(`${place} takes one key, and was given an array. ${several} Nothing was locked.`);
  }
  if (typeof key !== 'string' || key === '') {
    throw new LockKeyError(`${place}: the key is ${show(key)}, but must be a non-empty string. Nothing was locked.`);
  }
  // Half a surrogate pair becomes U+FFFD on its way to a server, so that two keys would become one.
  if (!key.isWellFormed()) {
    throw new LockKeyError(
      `${place}: the key holds half of a surrogate pair, which no store can tell from another half. Nothing was locked.`,
    );
  }
  return key;
}

/** One key or several. @throws LockKeyError for anything else, an empty list included */
export function checkKeys(keys: unknown, place: string): readonly string[] {
  // Refused below; its own rejection must not end the process.
  if (keys instanceof Promise) keys.catch(() => undefined);
  if (!Array.isArray(keys)) return [checkKey(keys, place)];
  if (keys.length === 0) {
    throw new LockKeyError(`${place}: the list of keys is empty, so there is nothing to lock. Nothing was locked.`);
  }
  // A copy: the caller may change its list while it waits.
  const checked = keys.slice() as string[];
  for (const key of checked) checkKey(key, place);
  return checked;
}
