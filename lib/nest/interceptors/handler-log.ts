// What is logged for a handler whose error reaches no client, or whose request is refused.
import type { ExecutionContext, HttpException } from '@nestjs/common';
import { detailOf } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { throttledLog } from '../../utils/throttled-log.js';
import { RequestAbandoned } from './current-request.js';

const logger = escapingLogger('LockInterceptor');

export function nameOf(context: ExecutionContext): string {
  return `${context.getClass().name}.${context.getHandler().name}`;
}

/** Logs the error of a call whose caller has gone, unless it is the cancellation that the application asked for. */
export function logUndelivered(source: object, name: string, error: unknown): void {
  const { cause } = Object(error) as { cause?: unknown };
  if (error instanceof RequestAbandoned || cause instanceof RequestAbandoned) return;
  warnOfFailure(source, `${name} failed after its caller had gone`, error);
}

/**
 * Logs that a route is not started because its body has been discarded, and returns the error that ends the request.
 * A handler that waited for the body would never end, and would keep its key.
 */
export function abandonForDiscardedBody(source: object, context: ExecutionContext): RequestAbandoned {
  const reason = 'it was not started, because the body of its request was discarded unread';
  logUndelivered(source, nameOf(context), new Error(reason));
  return new RequestAbandoned(reason);
}

/** Logs the error of an event's handler, which has no sender to receive it. */
export function logFailedEvent(error: unknown): void {
  logger.error(error);
}

/** Logs that a locked generator has kept its key until it was garbage-collected. */
export function logDroppedGenerator(source: object, callSite: string, key: string): void {
  throttledWarningOf(source)(
    'a dropped generator',
    () =>
      `${callSite}: its generator was dropped before its end, and kept "${key}" locked until it was garbage-collected. ` +
      'End each iteration, with for await or return(). To send it as a stream, use pipeline() instead of pipe().',
  );
}

/**
 * Logs the failure of a call, with a throttle for each class of error: the waiters of one key tend to fail together.
 *
 * @param source see {@link throttledWarningOf}
 */
export function warnOfFailure(source: object, what: string, error: unknown): void {
  const { constructor } = Object(error) as { constructor?: { name: string } };
  throttledWarningOf(source)(`${what} with ${constructor?.name}`, () => `${what}: ${detailOf(error)}`);
}

const throttledWarnings = new WeakMap<object, ReturnType<typeof throttledLog>>();

/**
 * @param source the interceptor, module or handler that logs. Each has a throttle of its own, so that the applications
 *   of a process do not silence each other
 */
function throttledWarningOf(source: object): ReturnType<typeof throttledLog> {
  return throttledWarnings.getOrInsertComputed(source, () => throttledLog((line) => logger.warn(line)));
}

const loggedRefusals = new WeakMap<object, Set<string>>();

/**
 * Logs the first request that a route refuses with a status. A client can send anything, but the route may be at fault
 * too.
 *
 * @param application an object that exists once in each application
 */
export function logRefusal(application: object, callSite: string, refusal: HttpException): void {
  const line = `${callSite} refused a request with status ${refusal.getStatus()}`;
  const logged = loggedRefusals.getOrInsert(application, new Set());
  if (logged.has(line)) return;
  logged.add(line);
  const reason = detailOf(refusal.cause).replace(`${callSite}: `, '');
  logger.warn(`${line}, which is logged only once: ${reason}`);
}
