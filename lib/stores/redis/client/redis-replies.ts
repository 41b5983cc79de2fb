import { LockStoreError } from '../../../core/errors/index.js';
import { show } from '../../../core/options/duration.js';
import type { RedisScript } from './redis-script.js';

// Reply parsers. They accept numbers as strings and strings as buffers, as some client options produce them, and reject
// anything else.

/** @throws if the reply is not a string or a buffer */
export function textOf(reply: unknown): string {
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (typeof reply === 'string') return reply;
  throw new Error(`${show(reply)} is not a string`);
}

/** @throws if the reply is not an integer */
export function integerOf(reply: unknown): number {
  const number = typeof reply === 'number' ? reply : Number(digitsOf(reply));
  if (Number.isSafeInteger(number)) return number;
  throw new Error(`${show(reply)} is not an integer`);
}

/** @throws if the reply is neither 0 nor 1 */
export function flagOf(reply: unknown): boolean {
  const number = integerOf(reply);
  if (number === 0 || number === 1) return number === 1;
  throw new Error(`${number} is neither 0 nor 1`);
}

/** @throws if the reply is not an array of at least `length` items */
export function listOf(reply: unknown, length: number): readonly unknown[] {
  if (Array.isArray(reply) && reply.length >= length) return reply;
  throw new Error(`${show(reply)} is not an array of at least ${length} items`);
}

/** Parses a reply that has one flag per key. */
export function flagsOf(reply: unknown, keys: number): boolean[] {
  const flags = listOf(reply, keys).map(flagOf);
  if (flags.length === keys) return flags;
  throw new Error(`${flags.length} results for ${keys} keys`);
}

/**
 * Parses the reply of a script.
 *
 * @throws LockStoreError if the reply is malformed. The script may have run, or may still run.
 */
export function parseReply<T>(
  server: { readonly address: string },
  { name, read }: RedisScript<T>,
  reply: unknown,
  keys: number,
): T {
  try {
    return read(reply, keys);
  } catch (cause) {
    const queued = String(reply) === 'QUEUED';
    const why = queued
      ? 'the client has an open MULTI. Give the store a dedicated client'
      : `${(cause as Error).message}. Check the client for a reply transformer, a type mapping or a patched command`;
    const shown = show(typeof reply === 'string' ? reply.slice(0, 60) : reply);
    const message = `redis at ${server.address} returned an unexpected reply to the ${name} script (${shown}): ${why}.`;
    throw new LockStoreError(message, { cause, retryable: queued });
  }
}

function digitsOf(reply: unknown): string {
  const digits = typeof reply === 'bigint' ? String(reply) : textOf(reply);
  if (/^-?\d+$/.test(digits)) return digits;
  throw new Error(`${show(digits)} is not an integer`);
}
