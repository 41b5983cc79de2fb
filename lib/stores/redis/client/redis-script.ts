import { hash } from 'node:crypto';
import { LockStoreError } from '../../../core/errors/index.js';
import { show } from '../../../utils/show.js';

/** A Lua script. */
export interface RedisScript<T = unknown> {
  readonly name: string;
  readonly source: string;
  readonly sha: string;
  /** Parses the reply to a call with `keys` keys. Throws if the script cannot have returned it. */
  readonly read: (reply: unknown, keys: number) => T;
}

export function script<T>(name: string, read: RedisScript<T>['read'], ...parts: readonly string[]): RedisScript<T> {
  const source = parts.join('\n');
  return { name, source, sha: hash('sha1', source), read };
}

/** Redis accepts only whole milliseconds. */
export function wholeMs(ms: number): string {
  return String(Math.ceil(ms));
}

// The parsers accept numbers as strings and strings as buffers, which some client options produce.

export function textOf(reply: unknown): string {
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (typeof reply === 'string') return reply;
  throw new Error(`${show(reply)} is not a string`);
}

export function integerOf(reply: unknown): number {
  const number = typeof reply === 'number' ? reply : Number(digitsOf(reply));
  if (Number.isSafeInteger(number)) return number;
  throw new Error(`${show(reply)} is not an integer`);
}

export function flagOf(reply: unknown): boolean {
  const number = integerOf(reply);
  if (number === 0 || number === 1) return number === 1;
  throw new Error(`${number} is neither 0 nor 1`);
}

export function listOf(reply: unknown, length: number): readonly unknown[] {
  if (Array.isArray(reply) && reply.length >= length) return reply;
  throw new Error(`${show(reply)} is not an array of at least ${length} items`);
}

export function flagsOf(reply: unknown, keys: number): boolean[] {
  const flags = listOf(reply, keys).map(flagOf);
  if (flags.length === keys) return flags;
  throw new Error(`${flags.length} results for ${keys} keys`);
}

/** Hosted services omit many fields of INFO, so absent means unknown. */
export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:([^\\r\\n]+)`, 'm').exec(info)?.[1];
}

/** After a malformed reply, the script may have run, or may still run. */
export function parseReply<T>(
  server: { readonly address: string },
  { name, read }: RedisScript<T>,
  reply: unknown,
  keys: number,
): T {
  try {
    return read(reply, keys);
  } catch (cause) {
    const why = `${(cause as Error).message}. Check the client library for a reply transformer or a patched command`;
    const shown = show(typeof reply === 'string' ? reply.slice(0, 60) : reply);
    const message = `redis at ${server.address} returned an unexpected reply to the ${name} script (${shown}): ${why}.`;
    throw new LockStoreError(message, { cause, retryable: false });
  }
}

function digitsOf(reply: unknown): string {
  const digits = typeof reply === 'bigint' ? String(reply) : textOf(reply);
  if (/^-?\d+$/.test(digits)) return digits;
  throw new Error(`${show(digits)} is not an integer`);
}
