import { LockOptionsError } from '../errors/index.js';
import { show } from './duration.js';

/**
 * Separates the `(options?, callback)` arguments of `withLock()` and similar methods.
 *
 * @param call the name of the method, for error messages
 * @throws LockOptionsError if the callback is missing or comes before the options
 */
export function optionsAndBody<O extends object, B extends (...args: never[]) => unknown>(
  options: O | B,
  body: B | undefined,
  call: string,
): { given: O | undefined; run: B } {
  const given = typeof options === 'function' ? undefined : options;
  const run = typeof options === 'function' ? options : body;
  if (typeof run !== 'function') {
    throw new LockOptionsError(
      `${call}(): the callback is ${show(run)}, but must be a function: ${call}(key, options?, callback).`,
    );
  }
  if (given === undefined && body !== undefined) {
    throw new LockOptionsError(
      `${call}(): the options must come before the callback: ${call}(key, options, callback).`,
    );
  }
  return { given, run };
}
