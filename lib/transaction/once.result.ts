import { deserialize, serialize } from 'node:v8';
import { optionError } from '../core/options/index.js';

/** @throws LockOptionsError when it is no data: what the transaction has done is then to be rolled back */
export function storedResult(result: unknown, place: string): string {
  try {
    return serialize(result).toString('base64');
  } catch (cause) {
    const { constructor } = Object(result) as { readonly constructor?: { readonly name?: string } };
    throw optionError(
      place,
      `the body returned what cannot be stored (${constructor?.name ?? typeof result}): it has functions or connections in it. Return plain data, or nothing`,
      cause,
    );
  }
}

export function resultOf(stored: string): unknown {
  return deserialize(Buffer.from(stored, 'base64'));
}
