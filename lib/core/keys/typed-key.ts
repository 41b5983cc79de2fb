// Reads a key or a prefix as an operator types it. Any text can be a key, so the text itself is always looked up too.
import { parseJson } from '../../utils/parse-json.js';
import { unicodeEscape } from '../../utils/printable.js';

/** `*` of a shell or of Redis, `%` of SQL, or `.*` of a regular expression. */
const FINAL_WILDCARD = /(?:\.[*+]\$?|\*\*?|%)$/;
/** Wildcards, anchors, character classes and placeholders. A `%` before two hexadecimal digits is an escape. */
const PATTERN = /\*|%(?![\da-f]{2})|^\^|\.\+|\\[dw]|\?(?=:|$)|\[\^?\w-\w|<\w[\w.]*>/i;
/** What `redis-cli` shows for a lock, its queue or its holders, or the start of that. */
const REDIS_NAME = /^"?\{[^{}]+?::(.*?)(?:\}(?::queue|:holders)?)?"?$/s;
/** The start of an ID. The engine converts only a whole one to lower case. */
const FINAL_DIGITS = /(?<![\dA-Za-z%-])[\dA-F-]+$/;

/** Control and zero-width characters, whitespace other than a space, and each space that follows another. */
const INVISIBLE = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]|(?<= ) /gu;

/** Returns a key in a form that can be typed as it is seen: unchanged, or as a JSON string. */
export function typeable(key: string): string {
  if (key.search(INVISIBLE) < 0 && !/^[ "]| $/.test(key)) return key;
  return JSON.stringify(key).replace(INVISIBLE, unicodeEscape);
}

/** Reverses {@link typeable}, and the escapes of a log line. The quotes are optional. */
export function unescaped(typed: string): string {
  const key = parseJson(typed.startsWith('"') ? typed : `"${typed}"`);
  return typeof key === 'string' && key.isWellFormed() ? key : typed;
}

export const isPattern = (typed: string): boolean => PATTERN.test(typed);

/** Removes a final wildcard from a prefix. Keys that really contain it still match. */
export const withoutWildcard = (typed: string): string => typed.replace(FINAL_WILDCARD, '');

/** Removes what a store puts around a key. The store's `description` names its prefix. */
export function withoutNamespace(typed: string, description = ''): string {
  const key = REDIS_NAME.exec(typed)?.[1];
  if (key !== undefined) return key;
  const prefix = /prefix "(.+)"$/.exec(description)?.[1];
  if (prefix === undefined || !typed.startsWith(prefix)) return typed;
  const rest = typed.slice(prefix.length);
  return /\W$/.test(prefix) || rest.startsWith(':') ? rest.replace(/^::?/, '') : typed;
}

/** Searches for the text as it was typed, and then for its variants, until something is found. */
export async function searchAsTyped<Result>(
  typed: string,
  description: string | undefined,
  search: (text: string) => Promise<Result>,
  isEmpty: (result: Result) => boolean,
): Promise<Result> {
  const key = withoutNamespace(typed, description);
  const lowerCase = withoutWildcard(key).replace(FINAL_DIGITS, (digits) => digits.toLowerCase());
  let result = await search(typed);
  if (isEmpty(result) && unescaped(typed) !== typed) result = await search(unescaped(typed));
  if (isEmpty(result) && key !== typed) result = await search(key);
  if (isEmpty(result) && lowerCase !== withoutWildcard(key)) result = await search(lowerCase);
  return result;
}
