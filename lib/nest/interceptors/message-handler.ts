import 'reflect-metadata';
import { Observable } from 'rxjs';
import { optionError } from '../../core/options/index.js';
import { isObservableInstance, keepIdentity, type Method } from '../method-decorator.js';
import { isEndless, lockIdsOf } from '../lock-metadata.js';
import { CurrentRequest } from './current-request.js';
import { messageExceptionFor, type MessageHandler } from './handler-errors.js';
import { logUndelivered } from './handler-log.js';
import { LockScope } from './lock-scope.js';
import { Relay } from './relay.js';

const WRAPPED = Symbol.for('nestjs-distributed-lock:message-handler');

/**
 * Makes a message handler open its scope and convert its errors without `LockInterceptor`. Idempotent.
 *
 * With any interceptor, Nest calls a handler only when the transport subscribes to its result. A custom transport that
 * awaits the result never does, and neither does a gateway whose client has disconnected while a guard ran.
 */
export function wrapMessageHandler(prototype: object, methodName: string, handler: MessageHandler): void {
  const method = handler.method as Method;
  if (Reflect.hasOwnMetadata(WRAPPED, method)) return;
  const wrapper: Method = function (...args) {
    const call = (): unknown => method.apply(this, args);
    // The interceptor may be bound globally, or to a handler that overrides this one.
    const intercepted = CurrentRequest.get()?.context.getHandler();
    const hasScope = intercepted && lockIdsOf(intercepted).some((id) => lockIdsOf(method).includes(id));
    return hasScope ? call() : handle(handler, call);
  };
  Reflect.defineMetadata(WRAPPED, true, keepIdentity(wrapper, method));
  Object.defineProperty(prototype, methodName, { value: wrapper });
}

async function handle(handler: MessageHandler, call: () => unknown): Promise<unknown> {
  const scope = LockScope.around(handler.method);
  try {
    const result = await new Promise((resolve) => scope.open(() => resolve(call())));
    if (isObservableInstance(result) && scope.hasLocks) return holdDuring(result, scope, handler);
    await scope.close(true);
    return result;
  } catch (error) {
    await scope.close(false)?.catch(() => undefined);
    throw await messageExceptionFor(handler.method, handler, error);
  }
}

/** Keeps the scope open for a stream that the handler's signature does not declare. */
function holdDuring(stream: Observable<unknown>, scope: LockScope, handler: MessageHandler): Observable<unknown> {
  let isSubscribed = false;
  const held = new Observable((subscriber) => {
    if (isSubscribed) {
      throw optionError(
        handler.name,
        'its Observable can be subscribed to only once, and immediately. Declare the return type Observable<…>, without async',
      );
    }
    isSubscribed = true;
    new Relay(subscriber, {
      unsubscribe: isEndless(handler.method) ? 'immediately' : 'at-next-value',
      release: (hasSucceeded) => scope.close(hasSucceeded),
      mapError: (error) => messageExceptionFor(handler.method, handler, error),
      onUndelivered: (error) => logUndelivered(handler.method, handler.name, error),
    }).start(stream);
  });
  // Nest subscribes in this turn of the event loop, unless the client has left during the wait. Work may be in flight
  // then, so a subscriber that leaves at once lets the relay decide when to release.
  setImmediate(() => {
    if (!isSubscribed) held.subscribe().unsubscribe();
  });
  return held;
}
