import { LockOptionsError } from '../../core/errors/index.js';
import { show } from '../../utils/show.js';

const NAMED = Symbol('nestjs-distributed-lock:named-parameters');

/**
 * Names a parameter for use in a key template: `pay(@LockKey('orderId') orderId: string)` provides `<orderId>`. Use it
 * when a minifier, an old compile target or another decorator removes the parameter names. It names the whole argument,
 * even if that is destructured.
 *
 * esbuild can rename a parameter even without minifying, and Sentry's instrumentation hides the names if `@OnEvent()`
 * is below the lock.
 *
 * @throws LockOptionsError if `name` is not an identifier, is used twice in one method, or is on a constructor
 *   parameter
 */
export function LockKey(name: string): ParameterDecorator {
  if (typeof name !== 'string' || !/^[\p{ID_Start}$_][\p{ID_Continue}$]*$/u.test(name) || name === 'this') {
    throw new LockOptionsError(`@LockKey(${show(name)}): the name must be an identifier, as in @LockKey('orderId').`);
  }
  return (target, method, position) => {
    if (method === undefined) {
      throw new LockOptionsError(`@LockKey('${name}') is on a constructor parameter. Put it on a method parameter.`);
    }
    const names = new Map(namedParameters(target, method));
    if (names.has(name)) {
      throw new LockOptionsError(`@LockKey('${name}') is on two parameters of ${String(method)}().`);
    }
    Reflect.defineMetadata(NAMED, names.set(name, position), target, method);
  };
}

/** Returns the positions of the parameters named with `@LockKey`. */
export function namedParameters(target: object, method: string | symbol): ReadonlyMap<string, number> {
  const named = Reflect.getOwnMetadata(NAMED, target, method) as ReadonlyMap<string, number> | undefined;
  return named ?? new Map<string, number>();
}
