// What this package knows about Nest beyond its public API. ARCHITECTURE.md gives the reasons, and the effect if Nest changes it.
import 'reflect-metadata';
import type { ModulesContainer } from '@nestjs/core';

/** The metadata that `@UseInterceptors()` writes. */
const INTERCEPTORS = '__interceptors__';

/** The metadata by which Nest recognizes routes, message handlers, gateway handlers and resolvers. */
const HANDLER_METADATA = [
  'path',
  'microservices:pattern',
  'websockets:message_mapping',
  'graphql:resolver_type',
  'graphql:resolve_property',
];

/** `PatternHandler.EVENT` of `@nestjs/microservices`. */
const EVENT_HANDLER = 2;

/** Sets the distance of a module from the root, by which Nest orders the lifecycle hooks of modules. */
export function setModuleDistance(modules: ModulesContainer, type: object, distance: number): void {
  // Unlike an assignment, this does not throw if the property has no setter.
  for (const module of modules.values())
    if (Object.is(module.metatype, type)) Reflect.set(module, 'distance', distance);
}

/** Returns the interceptors of a class or a method. */
export function interceptorsOf(target: object): unknown[] {
  return (Reflect.getMetadata(INTERCEPTORS, target) ?? []) as unknown[];
}

/** Replaces the interceptors of a class or a method. `@UseInterceptors()` can only append. */
export function setInterceptors(target: object, interceptors: readonly unknown[]): void {
  Reflect.defineMetadata(INTERCEPTORS, interceptors, target);
}

/** Whether Nest calls a method as the handler of a route, a message or a GraphQL field. */
export function isHandler(method: object): boolean {
  return HANDLER_METADATA.some((key) => Reflect.hasMetadata(key, method));
}

/** Whether a handler has `@Sse()`. */
export function isSseHandler(handler: object): boolean {
  return Reflect.hasMetadata('__sse__', handler);
}

/** Whether a handler has `@EventPattern()`. */
export function isEventHandler(handler: object): boolean {
  return Reflect.getMetadata('microservices:handler_type', handler) === EVENT_HANDLER;
}
