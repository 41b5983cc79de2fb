// Private APIs of Nest. PRIVATE-APIS.md gives the reasons, and the effect if Nest changes them.
import 'reflect-metadata';
import {
  Controller,
  Headers,
  RequestMethod,
  Sse,
  Version,
  type ExecutionContext,
  type NestInterceptor,
} from '@nestjs/common';
import {
  HOST_METADATA,
  INTERCEPTORS_METADATA,
  METHOD_METADATA,
  PATH_METADATA,
  REDIRECT_METADATA,
  RENDER_METADATA,
  RESPONSE_PASSTHROUGH_METADATA,
  ROUTE_ARGS_METADATA,
  SSE_METADATA,
  VERSION_METADATA,
} from '@nestjs/common/constants.js';
import type { ApplicationConfig, DiscoveryService, ModulesContainer } from '@nestjs/core';
import type { EventEmitter } from 'node:events';
import { isDeepStrictEqual, types } from 'node:util';
import { isObject, optionError } from '../core/options/index.js';
import { section } from '../utils/pages.js';

/**
 * The metadata keys of handlers, with their context types. Most belong to optional packages, and cannot be imported.
 */
const HANDLER_METADATA = [
  [PATH_METADATA, 'http'],
  ['microservices:pattern', 'rpc'],
  ['websockets:message_mapping', 'ws'],
  ['graphql:resolver_type', 'graphql'],
  ['graphql:resolve_property', 'graphql'],
] as const;

/** `PatternHandler.EVENT` of `@nestjs/microservices`. */
const EVENT_HANDLER = 2;

/** Nest orders lifecycle hooks by a module's distance from the root, and from 12.8 on first by its priority. */
export function setHookPosition(modules: ModulesContainer, type: object, position: number): void {
  for (const module of modules.values()) {
    if (!Object.is(module.metatype, type)) continue;
    // Unlike an assignment, this does not throw if the property has no setter.
    Reflect.set(module, 'distance', position);
    // The setter ignores writes, because Nest overwrites the priority of a module that a global module injects from.
    Reflect.defineProperty(module, 'hooksPriority', { get: () => position, set: () => undefined, configurable: true });
  }
}

export function interceptorsOf(target: object): unknown[] {
  return (Reflect.getMetadata(INTERCEPTORS_METADATA, target) ?? []) as unknown[];
}

/** `@UseInterceptors()` can only append. */
export function setInterceptors(target: object, interceptors: readonly unknown[]): void {
  Reflect.defineMetadata(INTERCEPTORS_METADATA, interceptors, target);
}

/**
 * Changes the global interceptors, which the application adds after its providers exist, and can only append to.
 *
 * @param replace receives the singletons. Nest appends the request-scoped ones to its result
 */
export function replaceGlobalInterceptors(
  config: ApplicationConfig,
  replace: (interceptors: NestInterceptor[]) => NestInterceptor[],
): void {
  const added = config.getGlobalInterceptors.bind(config);
  config.getGlobalInterceptors = () => replace(added());
}

/** Returns the class that was passed to `apply()`. With `exclude()`, Nest registers a subclass of the same name. */
export function appliedMiddleware<T extends { readonly name: string }>(registered: T): T {
  const base = Reflect.getPrototypeOf(registered) as T;
  return base.name === registered.name ? base : registered;
}

export function transportsOf(method: object): (typeof HANDLER_METADATA)[number][1][] {
  return HANDLER_METADATA.flatMap(([key, transport]) => (Reflect.hasMetadata(key, method) ? [transport] : []));
}

export function isSseHandler(handler: object): boolean {
  return Reflect.hasMetadata(SSE_METADATA, handler);
}

/** Whether a handler has `@EventPattern()`. */
export function isEventHandler(handler: object): boolean {
  return Reflect.getMetadata('microservices:handler_type', handler) === EVENT_HANDLER;
}

export function isFieldResolver(handler: object): boolean {
  return Reflect.hasMetadata('graphql:resolve_property', handler);
}

export function isEventListener(method: object): boolean {
  return Reflect.hasMetadata('EVENT_LISTENER_METADATA', method);
}

export function isCqrsEventHandler(type: object, name: string | symbol): boolean {
  return name === 'handle' && Reflect.hasMetadata('__eventsHandler__', type);
}

/** Whether a provider has `@Processor()` of `@nestjs/bullmq`. */
export function isBullmqProcessor(instance: unknown): boolean {
  const type: unknown = isObject(instance) && instance.constructor;
  return typeof type === 'function' && Reflect.hasMetadata('bullmq:processor_metadata', type);
}

/** Whether a server is that of `Transport.TCP`, which cannot be reached through dependency injection. */
export function isTcpTransport(server: EventEmitter): boolean {
  const listeners = ['connection', 'secureConnection'].flatMap((event) => server.listeners(event));
  return listeners.some(({ name }) => name === 'bound bindHandler');
}

/** Returns the `GrpcMethodStreamingType` of a gRPC handler. */
function grpcStreamingOf(handler: object): unknown {
  const [pattern] = [Reflect.getMetadata('microservices:pattern', handler)].flat() as unknown[];
  return isObject(pattern) ? pattern['streaming'] : undefined;
}

/** Whether a handler has `@GrpcMethod()`, so that its client sends no stream. */
export function isGrpcHandler(handler: object): boolean {
  return grpcStreamingOf(handler) === 'no_stream';
}

/**
 * A server-streaming method has the same decorator and call as a unary one, but Nest handles backpressure only for a
 * stream.
 */
export function streamsGrpcResponses(call: EventEmitter): boolean {
  return call.listenerCount('drain') > 0;
}

export function refuseGrpcStream(handler: object, callSite: string): void {
  const fix = `move the decorator to a service method, as in ${section('Streams from the client', 'guides/transports.md')}`;
  switch (grpcStreamingOf(handler)) {
    case 'rx_stream':
      throw optionError(
        callSite,
        `a @GrpcStreamMethod() can lose the messages that arrive while it waits. Use @GrpcStreamCall(), and ${fix}`,
      );
    case 'pt_stream':
      throw optionError(
        callSite,
        `a @GrpcStreamCall() can return before its listeners have handled the messages. Remove the listeners, and ${fix}`,
      );
  }
}

/** The path in the request that each parameter of a route handler receives, by position. */
export type RouteParameters = ReadonlyMap<number, readonly string[]>;

/** The paths that `@Param()` and `@Headers()` read, by their `RouteParamtypes`. */
const REQUEST_PATHS: Readonly<Record<string, readonly string[] | undefined>> = {
  5: ['params'],
  6: ['headers'],
};

/** The same for messages, and the position of a payload without a decorator. */
const MESSAGE_PATHS = { 3: ['body'] };
const DEFAULT_PAYLOAD_POSITION = { ws: 1, rpc: 0 };

/** The `RouteParamtypes` of `@Res()` and `@Next()`. */
const RESPONSE_TYPES = ['1', '2'];

export function isRouteHandler(method: object): boolean {
  return Reflect.hasMetadata(PATH_METADATA, method);
}

/** Returns the HTTP method of a route, such as `POST` or `ALL`. */
export function httpMethodOf(handler: object): string | undefined {
  return RequestMethod[Reflect.getMetadata(METHOD_METADATA, handler) as RequestMethod];
}

/** `@TsRestHandler()` and `@Implement()` of oRPC each bind an interceptor. */
export function isContractHandler(handler: object): boolean {
  // esbuild can append a number to the name of a class.
  const names = /^(TsRestHandler|Implement)Interceptor\d*$/;
  return interceptorsOf(handler).some((each) => typeof each === 'function' && names.test(each.name));
}

/** Returns what distinguishes routes with the same method and path. */
export function routeConstraints(type: object, handler: object): unknown[] {
  const metadata = (name: string): unknown => Reflect.getMetadata(name, handler) ?? Reflect.getMetadata(name, type);
  const ofFastify = Object.entries(metadata('__fastify_route_constraints__') ?? {}).map((entry) => entry.join('='));
  return [metadata(VERSION_METADATA), metadata(HOST_METADATA), ofFastify].flat().filter(Boolean);
}

/** Other transports use the same metadata with other meanings. */
function parameterDecorators(controller: object, method: string | symbol) {
  const metadata = (Reflect.getMetadata(ROUTE_ARGS_METADATA, controller, method) ?? {}) as Readonly<
    Record<string, { readonly index: number; readonly data?: unknown }>
  >;
  return Object.entries(metadata).map(([id, parameter]) => ({ ...parameter, type: id.split(':')[0] as string }));
}

export function routeParameters(controller: object, method: string | symbol, paths = REQUEST_PATHS): RouteParameters {
  return new Map(
    parameterDecorators(controller, method).flatMap(({ type, index, data }) => {
      const path = paths[type];
      return path ? [[index, typeof data === 'string' ? [...path, data] : path] as const] : [];
    }),
  );
}

/** The payload of a message counts as the body. */
export function messageParameters(type: object, method: string | symbol, transport: 'ws' | 'rpc'): RouteParameters {
  return parameterDecorators(type, method).length > 0
    ? routeParameters(type, method, MESSAGE_PATHS)
    : new Map([[DEFAULT_PAYLOAD_POSITION[transport], MESSAGE_PATHS[3]]]);
}

/** Returns the position of the parameter with `@Req()` or `@ConnectedSocket()`. */
export function requestPosition(type: object, method: string | symbol): number | undefined {
  return parameterDecorators(type, method).find((parameter) => parameter.type === '0')?.index;
}

/** The type of a decorator from `createParamDecorator()` is not a number. */
export function hasCustomParameter(type: object, method: string | symbol): boolean {
  return parameterDecorators(type, method).some((parameter) => !/^\d+$/.test(parameter.type));
}

/** Whether Nest leaves the response to a route with `@Res()` or `@Next()`. */
export function hasManualResponse(context: ExecutionContext, method: string | symbol): boolean {
  const [controller, handler] = [context.getClass(), context.getHandler()];
  const isSentByNest =
    Reflect.getMetadata(RESPONSE_PASSTHROUGH_METADATA, controller, method) === true ||
    [RENDER_METADATA, REDIRECT_METADATA, SSE_METADATA].some((key) => Reflect.hasMetadata(key, handler));
  return !isSentByNest && parameterDecorators(controller, method).some(({ type }) => RESPONSE_TYPES.includes(type));
}

/** Returns the parameters of `@Controller({ host })`, or the host name if the request lacks them. */
export function hostParameters(context: ExecutionContext): unknown {
  const { hosts, hostname } = context.getArgByIndex<{ readonly hosts?: unknown; readonly hostname?: string }>(0);
  return hosts ?? (Reflect.getMetadata(HOST_METADATA, context.getClass()) ? hostname : undefined);
}

/** `@Transactional()` of nestjs-cls leaves no metadata, only a Proxy. */
export function isClsTransactional(method: object, discovery: DiscoveryService): boolean {
  return types.isProxy(method) && discovery.getProviders().some(({ name }) => String(name).includes('TransactionHost'));
}

/** Reads back the metadata of a sample route. If Nest kept it elsewhere, two routes could share their records. */
export function verifyRouteMetadata(callSite: string): void {
  @Controller({ host: 'example.com' })
  class Sample {
    @Sse()
    @Version('1')
    handle(@Headers('key') key: string): string {
      return key;
    }
  }
  const handler = Reflect.get(Sample.prototype, 'handle');
  const isReadable =
    isRouteHandler(handler) &&
    isSseHandler(handler) &&
    isDeepStrictEqual(routeConstraints(Sample, handler), ['1', 'example.com']) &&
    routeParameters(Sample, 'handle').get(0)?.join() === 'headers,key';
  if (isReadable) return;
  throw optionError(
    callSite,
    'the route metadata of this version of Nest cannot be read. Use Nest 10, 11 or 12, with which it is tested, or IdempotencyService.run()',
  );
}
