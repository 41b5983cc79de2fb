import { LockOptionsError } from '../../core/errors/index.js';
import { show } from '../../utils/show.js';

const NAMED = Symbol('nestjs-distributed-lock:named-parameters');

/**
 * Names a parameter for key templates: `pay(@LockKey('orderId') orderId: string)` provides `<orderId>`. It names the
 * whole argument, even if that is destructured. Use it when a minifier, a bundler such as esbuild, or another decorator
 * hides the parameter's name.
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

/** Returns the positions of the parameters that have `@LockKey()`. */
export function namedParameters(target: object, method: string | symbol): ReadonlyMap<string, number> {
  const named = Reflect.getOwnMetadata(NAMED, target, method) as ReadonlyMap<string, number> | undefined;
  return named ?? new Map<string, number>();
}
