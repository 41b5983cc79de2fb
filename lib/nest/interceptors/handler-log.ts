// Logs the errors of handlers that reach no client, and refused requests.
import type { ExecutionContext, HttpException } from '@nestjs/common';
import { detailOf } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { throttledLog } from '../../utils/throttled-log.js';
import { RequestAbandoned } from './current-request.js';

const logger = escapingLogger('LockInterceptor');

export function nameOf(context: ExecutionContext): string {
  return `${context.getClass().name}.${context.getHandler().name}`;
}

/** Logs the error of a call whose caller has gone, unless it is the requested cancellation. */
export function logUndelivered(source: object, name: string, error: unknown): void {
  const { cause } = Object(error) as { cause?: unknown };
  if (error instanceof RequestAbandoned || cause instanceof RequestAbandoned) return;
  warnOfFailure(source, `${name} failed after its caller had gone`, error);
}

/** A handler that waited for a discarded body would never end, and would keep its key. */
export function abandonForDiscardedBody(source: object, context: ExecutionContext): RequestAbandoned {
  const reason = 'it was not started, because the body of its request was discarded unread';
  logUndelivered(source, nameOf(context), new Error(reason));
  return new RequestAbandoned(reason);
}

export function logFailedEvent(error: unknown): void {
  logger.error(error);
}

export function logDroppedGenerator(source: object, callSite: string, key: string): void {
  throttledWarningOf(source)(
    'a dropped generator',
    () =>
      `${callSite}: its generator was dropped before its end, and kept "${key}" locked until it was garbage-collected. ` +
      'End each iteration, with for await or return(). To send it as a stream, use pipeline() instead of pipe().',
  );
}

/** Throttles each class of error, because the waiters of one key tend to fail together. */
export function warnOfFailure(source: object, what: string, error: unknown): void {
  const { constructor } = Object(error) as { constructor?: { name: string } };
  throttledWarningOf(source)(`${what} with ${constructor?.name}`, () => `${what}: ${detailOf(error)}`);
}

const throttledWarnings = new WeakMap<object, ReturnType<typeof throttledLog>>();

/** Each interceptor, module or handler has its own throttle, so that applications do not silence each other. */
function throttledWarningOf(source: object): ReturnType<typeof throttledLog> {
  return throttledWarnings.getOrInsertComputed(source, () => throttledLog((line) => logger.warn(line)));
}

const loggedRefusals = new WeakMap<object, Set<string>>();

/** Logs a route's first refusal in each application. A client can send anything, but the route may be at fault. */
export function logRefusal(application: object, callSite: string, refusal: HttpException): void {
  const line = `${callSite} refused a request with status ${refusal.getStatus()}`;
  const logged = loggedRefusals.getOrInsert(application, new Set());
  if (logged.has(line)) return;
  logged.add(line);
  const reason = detailOf(refusal.cause).replace(`${callSite}: `, '');
  logger.warn(`${line}, which is logged only once: ${reason}`);
}
