// With ts-rest and oRPC, a route handler only returns its implementation, and an interceptor of the library runs that.
import { isObject } from '../core/options/index.js';

/** The result of a route handler that is work which has not run yet. */
export interface Implementation {
  /** Returns a substitute for the result, which passes each call of the work through `wrapper`. */
  wrap(wrapper: (work: () => unknown) => Promise<unknown>): unknown;
  /** Returns the status that the work has chosen with its result, if any. */
  statusOf(result: unknown): unknown;
  /** Whether the library produces a response even for a client that has disconnected. */
  readonly alwaysResponds: boolean;
}

type Work = (...args: unknown[]) => unknown;

/** Recognizes a procedure of oRPC by its brand, and a function, as ts-rest uses it. Nest could send neither. */
export function implementationOf(result: unknown): Implementation | undefined {
  if (typeof result !== 'function' && !isObject(result)) return undefined;
  // First, because a callable procedure is a function too.
  if ('~orpc' in result) return procedureOf(result['~orpc']);
  if (typeof result !== 'function') return undefined;
  return {
    wrap: (wrapper) => wrapped(result as Work, wrapper),
    statusOf: (response) => (isObject(response) ? response['status'] : undefined),
    alwaysResponds: true,
  };
}

/** Only the handler is the work. Middleware and validation can fail before it starts, or after it has completed. */
function procedureOf(definition: unknown): Implementation | undefined {
  if (!isObject(definition) || typeof definition['handler'] !== 'function') return undefined;
  const handler = definition['handler'] as Work;
  return {
    wrap: (wrapper) => ({ '~orpc': { ...definition, handler: wrapped(handler, wrapper) } }),
    statusOf: () => undefined,
    alwaysResponds: false,
  };
}

function wrapped(work: Work, wrapper: (work: () => unknown) => Promise<unknown>): Work {
  return (...args) => wrapper(() => work(...args));
}
