import type { MethodInfo } from '../../core/keys/index.js';
import { requestPosition } from '../nest-internals.js';
import { namedParameters } from './lock-key.decorator.js';

export function methodInfo(
  target: object,
  name: string | symbol,
  method: MethodInfo['method'],
  callSite: string,
): MethodInfo {
  const types = Reflect.getOwnMetadata('design:paramtypes', target, name) as readonly unknown[] | undefined;
  const typeAt = ([position, ...path]: readonly string[]) => path.reduce(typeOfProperty, types?.[Number(position)]);
  return {
    method,
    named: namedParameters(target, name),
    arity: types?.length,
    typeAt,
    requestAt: requestPosition(target.constructor, name),
    callSite,
  };
}

/** The compiler records the type of a decorated property, as in a validated class. */
function typeOfProperty(type: unknown, property: string): unknown {
  const { prototype } = Object(type) as { readonly prototype?: object };
  return prototype && Reflect.getMetadata('design:type', prototype, property);
}
