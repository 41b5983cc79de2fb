import 'reflect-metadata';
import type { MethodInfo } from '../../core/keys/index.js';
import { parametersOf } from '../../core/keys/parameters.js';
import { LockInterceptor } from './lock.interceptor.js';
import { LockScope } from './lock.scope.js';

const REQUIRES_SCOPE = Symbol.for('nestjs-distributed-lock:requires-scope');

/** The metadata by which Nest recognizes routes, message handlers, gateway handlers and resolvers. */
const HANDLER_METADATA = [
  'path',
  'microservices:pattern',
  'websockets:message_mapping',
  'graphql:resolver_type',
  'graphql:resolve_property',
];

/** Whether a key has a `<ctx.…>` placeholder that refers to the request. A parameter named `ctx` takes precedence. */
export function readsRequest(key: unknown, { method, named, place }: MethodInfo): boolean {
  const hasPlaceholder = [key].flat().some((template) => typeof template === 'string' && template.includes('<ctx.'));
  return hasPlaceholder && !named.has('ctx') && !parametersOf(method, place).has('ctx');
}

/** Records that a method works only within the {@link LockScope} of a request. */
export function requireScope(prototype: object, name: string | symbol, place: string): void {
  // Stored on the prototype, because another decorator may replace the function.
  Reflect.defineMetadata(REQUIRES_SCOPE, place, prototype, name);
  LockScope.retainContexts();
}

/** Returns the location of a method that requires a scope but does not open one, because it is not a handler. */
export function unmetScopeRequirement(prototype: object, name: string, method: object): string | undefined {
  const place = Reflect.getMetadata(REQUIRES_SCOPE, prototype, name) as string | undefined;
  return opensScope(method) ? undefined : place;
}

function opensScope(method: object): boolean {
  const interceptors = (Reflect.getMetadata('__interceptors__', method) ?? []) as unknown[];
  return interceptors.includes(LockInterceptor) && HANDLER_METADATA.some((key) => Reflect.hasMetadata(key, method));
}
