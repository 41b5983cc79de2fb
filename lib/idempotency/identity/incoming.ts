// The request of an idempotent handler, in one form for all transports.
import type { ExecutionContext } from '@nestjs/common';
import { property } from '../../core/keys/parameters.js';
import { isObject } from '../../core/options/index.js';
import { requestObjectOf } from '../../nest/interceptors/transports.js';
import {
  hasCustomParameter,
  hostParameters,
  isEventHandler,
  messageParameters,
  routeParameters,
  transportsOf,
  type RouteParameters,
} from '../../nest/nest-internals.js';
import { payloadOf, type HttpRequest } from './request-content.js';

export type Transport = 'http' | 'graphql' | 'ws' | 'rpc';

/** A call of a handler whose sender awaits a reply. */
export interface Incoming {
  readonly transport: Transport;
  /** What `<ctx.…>` and a scope read. Absent for a message handler without an interceptor. */
  readonly request: unknown;
  readonly content: () => Promise<Record<string, unknown>> | Record<string, unknown>;
}

/** Describes a call by Nest. Returns `undefined` for an event, and for the handler of another library. */
export type ReadIncoming = (context: ExecutionContext | undefined, args: readonly unknown[]) => Incoming | undefined;

export const replyingTransportsOf = (method: object): Transport[] =>
  transportsOf(method).filter((transport) => transport !== 'rpc' || !isEventHandler(method));

export function incomingReader(prototype: object, name: string | symbol, callSite: string): ReadIncoming {
  const type = prototype.constructor;
  // Read at the first call, when all decorators have been applied.
  const cache: Partial<Record<Transport, RouteParameters>> = {};

  const contentOf = (transport: Transport, context: ExecutionContext | undefined, args: readonly unknown[]) => {
    if (transport === 'http')
      return routeContent(context as ExecutionContext, (cache.http ??= routeParameters(type, name)), args, callSite);
    if (transport === 'graphql') return { input: context?.getArgByIndex<unknown>(1) };
    // A custom parameter decorator can read any part of the message.
    if (context && hasCustomParameter(type, name))
      return { message: (transport === 'ws' ? context.switchToWs() : context.switchToRpc()).getData<unknown>() };
    return { message: payloadIn((cache[transport] ??= messageParameters(type, name, transport)), args) };
  };

  return (context, args) => {
    const transports = replyingTransportsOf(Reflect.get(prototype, name) as object);
    const transport = transports.find((each) => (context ? each === context.getType() : isMessage(each)));
    if (transport === undefined) return undefined;
    return {
      transport,
      request: context && requestObjectOf(context),
      content: () => contentOf(transport, context, args),
    };
  };
}

export const isMessage = (transport: Transport): boolean => transport === 'ws' || transport === 'rpc';

async function routeContent(
  context: ExecutionContext,
  parameters: RouteParameters,
  args: readonly unknown[],
  callSite: string,
): Promise<Record<string, unknown>> {
  const { params, query } = context.getArgByIndex<HttpRequest>(0);
  // A parameter counts as its pipe has parsed it, so that `7` and `007` are equal. If the pipe loads an entity, which
  // the first call may change, it counts as it was sent.
  const parsed = Object.entries({ ...params }).map(([name, sent]): [string, unknown] => {
    const value =
      argumentAt(`params,${name}`, parameters, args) ?? property(argumentAt('params', parameters, args), name);
    return [name, value === undefined || isObject(value) ? sent : value];
  });
  const [body, uploads] = await payloadOf(context, callSite);
  return { path: [Object.fromEntries(parsed), hostParameters(context)], query, body: [body ?? {}, uploads] };
}

function argumentAt(path: string, parameters: RouteParameters, args: readonly unknown[]): unknown {
  const [position = -1] = [...parameters].find(([, each]) => each.join() === path) ?? [];
  return args[position];
}

function payloadIn(parameters: RouteParameters, args: readonly unknown[]): unknown {
  const fields = [...parameters].flatMap(([position, [, name]]) => (name ? [[name, args[position]] as const] : []));
  return argumentAt('body', parameters, args) ?? Object.fromEntries(fields);
}
