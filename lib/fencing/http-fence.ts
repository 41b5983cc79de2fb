import { FencingHeaderError } from '../core/errors/index.js';
import { MAX_KEY_LENGTH } from '../core/keys/index.js';
import { show } from '../utils/show.js';
import { tokenOf } from './fence.js';

const TOKEN = 'fencing-token';
const KEY = 'fencing-key';
const DECIMAL = /^[1-9]\d{0,18}$/;

/** A Fetch API `Headers` object, or a plain object with lower-case names, as in Express and Fastify. */
export type HeadersLike =
  { get(name: string): string | null } | Readonly<Record<string, string | readonly string[] | undefined>>;

/** The lock of a remote caller, as its headers describe it. */
export interface RemoteFence {
  readonly key: string;
  readonly fencingToken: bigint;
}

/**
 * Returns the headers that pass a lock's token and key to another service. Send them with both the read and the write.
 * The read should be a `POST`, because it stores the token and must not be served from a cache.
 */
export function fencingHeaders(lock: RemoteFence): { readonly [TOKEN]: string; readonly [KEY]: string } {
  return { [TOKEN]: String(tokenOf(lock, 'fencingHeaders()')), [KEY]: encodeURIComponent(lock.key) };
}

/**
 * Parses the headers of {@link fencingHeaders}, for `fencedRow()` or `fencedKey()`. Call `read()` only in the handler
 * that reads: in the one that writes, it would accept a value from an unprotected read. Admit only trusted callers,
 * because a large forged token would lock out every holder.
 * @throws FencingHeaderError (HTTP 400) when a header is missing, repeated or malformed
 */
export function fencingFrom(headers: HeadersLike): RemoteFence {
  const token = read(headers, TOKEN);
  if (!DECIMAL.test(token)) throw invalidHeader(TOKEN, token, 'a decimal number');
  const fencingToken = BigInt(token);
  if (fencingToken >= 2n ** 63n) throw invalidHeader(TOKEN, token, 'below 2^63');
  const key = decode(read(headers, KEY));
  if (key.length > MAX_KEY_LENGTH) throw invalidHeader(KEY, key, `a key of at most ${MAX_KEY_LENGTH} characters`);
  return { key, fencingToken };
}

function read(headers: HeadersLike, name: string): string {
  const value = typeof headers.get === 'function' ? headers.get(name) : (headers as Record<string, unknown>)[name];
  if (typeof value === 'string' && value !== '') return value;
  if (value === undefined || value === null || value === '') {
    throw new FencingHeaderError(
      `The header "${name}" is missing: the call must be made under a lock, with fencingHeaders(lock)`,
    );
  }
  throw invalidHeader(name, value, 'a single string');
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw invalidHeader(KEY, text, 'percent-encoded UTF-8');
  }
}

function invalidHeader(name: string, value: unknown, what: string): FencingHeaderError {
  return new FencingHeaderError(`The header "${name}" is ${show(value)}, but must be ${what}`);
}
