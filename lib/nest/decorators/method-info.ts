import type { MethodInfo } from '../../core/keys/index.js';
import { namedParameters } from './lock-key.decorator.js';

/** Collects what is known about the parameters of a decorated method. */
export function methodInfo(
  target: object,
  name: string | symbol,
  method: MethodInfo['method'],
  callSite: string,
): MethodInfo {
  const types = Reflect.getOwnMetadata('design:paramtypes', target, name) as readonly unknown[] | undefined;
  return { method, named: namedParameters(target, name), arity: types?.length, callSite };
}
