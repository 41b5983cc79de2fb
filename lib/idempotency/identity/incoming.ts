// The request of an idempotent handler, in one form for all transports.
import type { ExecutionContext } from '@nestjs/common';
import { property } from '../../core/keys/parameters.js';
import { requestObjectOf } from '../../nest/interceptors/transports.js';
import {
  isEventHandler,
  messageParameters,
  routeParameters,
  transportsOf,
  type RouteParameters,
} from '../../nest/nest-internals.js';

type Transport = 'http' | 'graphql' | 'ws' | 'rpc';

/** A call of a handler whose sender awaits a reply. */
export interface Incoming {
  readonly transport: Transport;
  /** Absent for the handler of a message that has no interceptor. */
  readonly context: ExecutionContext | undefined;
  /** What `<ctx.…>` reads. Absent if neither a context nor an argument has it: the method then knows no caller. */
  readonly request: unknown;
  /** The body of a request, the arguments of a resolver, or the payload of a message. */
  readonly body: unknown;
  readonly parameters: RouteParameters;
}

/** Describes a call by Nest. Returns `undefined` for an event, and for the handler of another library. */
export type ReadIncoming = (context: ExecutionContext | undefined, args: readonly unknown[]) => Incoming | undefined;

export function incomingReader(prototype: object, name: string | symbol): ReadIncoming {
  const type = prototype.constructor;
  // Read at the first call, when all decorators have been applied.
  const cache: Partial<Record<Transport, RouteParameters>> = {};
  return (context, args) => {
    const handler = context?.getHandler() ?? (Reflect.get(prototype, name) as object);
    const transport = transportsOf(handler).find((each) => context === undefined || each === context.getType());
    if (transport === undefined || (transport === 'rpc' && isEventHandler(handler))) return undefined;
    const parameters = (cache[transport] ??=
      transport === 'http' ? routeParameters(type, name) : messageParameters(type, name, transport));
    const request = context ? requestObjectOf(context) : argumentAt('', parameters, args);
    let body: unknown;
    if (transport === 'http') body = property(request, 'body');
    else if (transport === 'graphql') body = context?.getArgByIndex(1);
    else body = payloadIn(parameters, args);
    return { transport, context, request, body, parameters };
  };
}

function argumentAt(path: string, parameters: RouteParameters, args: readonly unknown[]): unknown {
  const [position = -1] = [...parameters].find(([, each]) => each.join() === path) ?? [];
  return args[position];
}

/** Returns the payload of a message, or those of its fields that the handler receives. */
function payloadIn(parameters: RouteParameters, args: readonly unknown[]): unknown {
  const fields = [...parameters].flatMap(([position, [, name]]) => (name ? [[name, args[position]] as const] : []));
  return argumentAt('body', parameters, args) ?? Object.fromEntries(fields);
}
