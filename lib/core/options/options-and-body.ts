import { LockOptionsError } from '../errors/index.js';
import { show } from './duration.js';

/**
 * The arguments of `withLock()` and the like behind the key.
 *
 * @param call the name of the function, for messages
 * @throws LockOptionsError when there is no body, or when it comes before the options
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
      `${call}(): the body is ${show(run)}, but must be a function: ${call}(key, options?, body).`,
    );
  }
  if (given === undefined && body !== undefined) {
    throw new LockOptionsError(`${call}(): the options come before the body: ${call}(key, options, body).`);
  }
  return { given, run };
}
