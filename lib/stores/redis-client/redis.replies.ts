import { LockUnavailableError } from '../../core/errors/index.js';
import { show } from '../../core/options/duration.js';
import type { RedisScript } from './redis.script.js';

// What a client may make of a reply, and still be understood: numbers as text, and text as buffers. Anything else is refused.

/** @throws when it is not a text */
export function textOf(reply: unknown): string {
  if (Buffer.isBuffer(reply)) return reply.toString();
  if (typeof reply === 'string') return reply;
  throw new Error(`${show(reply)} is not a text`);
}

/** @throws when it is not a whole number */
export function integerOf(reply: unknown): number {
  const number = typeof reply === 'number' ? reply : Number(digitsOf(reply));
  if (Number.isSafeInteger(number)) return number;
  throw new Error(`${show(reply)} is not a whole number`);
}

/** @throws when it is neither 0 nor 1 */
export function flagOf(reply: unknown): boolean {
  const number = integerOf(reply);
  if (number === 0 || number === 1) return number === 1;
  throw new Error(`${number} is neither 0 nor 1`);
}

/** @throws when it is not a list of at least `length` */
export function listOf(reply: unknown, length: number): readonly unknown[] {
  if (Array.isArray(reply) && reply.length >= length) return reply;
  throw new Error(`${show(reply)} is not a list of ${length}`);
}

/** One flag for each key. */
export function flagsOf(reply: unknown, keys: number): boolean[] {
  const flags = listOf(reply, keys).map(flagOf);
  if (flags.length === keys) return flags;
  throw new Error(`${flags.length} answers for ${keys} keys`);
}

/**
 * What a script has answered.
 *
 * @throws LockUnavailableError when that is not understood: the script may have been carried out, or may be yet
 */
export function understood<T>(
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
      ? 'its client has an open MULTI. Give the store a client of its own'
      : `${(cause as Error).message}. Its client changes replies: look for a reply transformer, a type mapping or a patched command`;
    const shown = show(typeof reply === 'string' ? reply.slice(0, 60) : reply);
    const message = `redis at ${server.address} answered ${shown} to the ${name} script, which is not understood: ${why}.`;
    throw new LockUnavailableError(message, { cause, retryable: queued });
  }
}

function digitsOf(reply: unknown): string {
  const digits = typeof reply === 'bigint' ? String(reply) : textOf(reply);
  if (/^-?\d+$/.test(digits)) return digits;
  throw new Error(`${show(digits)} is not a whole number`);
}
