import { FencingHeaderError } from '../core/errors/index.js';
import { MAX_KEY_LENGTH } from '../core/keys/index.js';
import { show } from '../utils/show.js';
import { tokenOf } from './fence.js';

const TOKEN = 'fencing-token';
const KEY = 'fencing-key';
const DECIMAL = /^[1-9]\d{0,18}$/;

/**
 * Request headers: a Fetch API `Headers` object, or a plain object with lower-case names, as in Express and Fastify.
 */
export type HeadersLike =
  { get(name: string): string | null } | Readonly<Record<string, string | readonly string[] | undefined>>;

/** The lock of a remote caller, as its headers describe it. */
export interface RemoteFence {
  readonly key: string;
  readonly fencingToken: bigint;
}

/**
 * Returns the headers that pass a lock's token and percent-encoded key to another service. Send them with the request
 * that reads, and with the request that writes.
 *
 * The request that reads should be a `POST`, because it stores the token and must not be served from a cache.
 *
 * @throws LockOptionsError when the lock's store has no fencing tokens
 * @example
 * ```ts
 * const headers = fencingHeaders(lock);
 * const read = await fetch(`${url}/read`, { method: 'POST', headers });
 * if (!read.ok) throw new Error(`The read failed with status ${read.status}`);
 * const { balance } = (await read.json()) as Account;
 *
 * const body = JSON.stringify({ balance: Number(balance) + 10 });
 * const written = await fetch(url, {
 *   method: 'PUT',
 *   headers: { ...headers, 'content-type': 'application/json' },
 *   body,
 * });
 * if (!written.ok) throw new Error(`The write failed with status ${written.status}`);
 * ```
 */
export function fencingHeaders(lock: RemoteFence): { readonly [TOKEN]: string; readonly [KEY]: string } {
  return { [TOKEN]: String(tokenOf(lock, 'fencingHeaders()')), [KEY]: encodeURIComponent(lock.key) };
}

/**
 * Parses the headers of {@link fencingHeaders}. Pass the result to `fencedRow()` or `fencedKey()` in place of a lock.
 * Call `read()` in the handler that reads. A handler that stores a value computed by the caller must not call it: that
 * would accept a value from an unprotected read. The service keeps no state between the two requests, so they may reach
 * different instances.
 *
 * Admit only trusted callers, because a large forged token would lock out every legitimate holder.
 *
 * @throws FencingHeaderError (HTTP 400) when a header is missing, repeated, or is malformed
 * @example
 * ```ts
 * @Controller('accounts/:id')
 * @UseGuards(InternalServiceGuard) // your authentication of other services
 * export class AccountController {
 *   constructor(private readonly dataSource: DataSource) {}
 *
 *   @Post('read')
 *   async read(@Param('id') id: string, @Headers() headers: HeadersLike) {
 *     const row = await this.account(id, headers).read(['balance']);
 *     if (!row) throw new NotFoundException();
 *     return row;
 *   }
 *
 *   // Do not call read() here: that would accept a balance from an unprotected read.
 *   @Put()
 *   async update(@Param('id') id: string, @Headers() headers: HeadersLike, @Body('balance') balance: number) {
 *     await this.account(id, headers).update({ balance });
 *   }
 *
 *   private account(id: string, headers: HeadersLike) {
 *     return fencedRow<Account>(this.dataSource, fencingFrom(headers), { table: 'account', where: { id } });
 *   }
 * }
 * ```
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
