// Marks the call chain of each event. Only the sending method shows whether a listener can be awaited.
import type { MetadataScanner } from '@nestjs/core';
import { inherits, type Members } from '../../utils/members.js';
import { wrap, type Around } from '../../utils/method-wrappers.js';
import { CurrentRequest } from '../interceptors/current-request.js';
import { declaringPrototype } from '../lock-metadata.js';
import { keepIdentity, type Method } from '../method-decorator.js';
import { isEventHandler } from '../nest-internals.js';
import { runAttached, runDetached } from './current-event.js';

const WRAPPED = Symbol.for('nestjs-distributed-lock:event-handler');

const detached: Around = (method, args) => runDetached(() => method(args));

/** Follows the emitter of `@nestjs/event-emitter` and the `EventBus` of CQRS. */
export function followEvents(provider: Members): void {
  if (inherits(provider, 'emitAsync', 'onAny')) {
    wrap(provider, ['emit'], detached);
    wrap(provider, ['emitAsync'], (method, args) => runAttached(true, () => method(args)));
  } else if (inherits(provider, 'publishAll', 'registerSagas')) {
    // Unlike publish(), it also receives the events that a custom publisher brings in.
    wrap(provider['subject$'], ['next'], detached);
  }
}

/** Wraps the `@EventPattern()` handlers, because an interceptor would change when Nest calls them. */
export function followEventPatterns(prototype: Members, scanner: MetadataScanner): void {
  for (const name of scanner.getAllMethodNames(prototype)) {
    const method = prototype[name] as Method;
    if (!isEventHandler(method) || Reflect.hasOwnMetadata(WRAPPED, method)) continue;
    const wrapper: Method = function (...args) {
      const call = (): unknown => method.apply(this, args);
      // The same method can also serve requests.
      return (CurrentRequest.get()?.context.getType() ?? 'rpc') === 'rpc' ? runAttached(false, call) : call();
    };
    Reflect.defineMetadata(WRAPPED, true, keepIdentity(wrapper, method));
    Object.defineProperty(declaringPrototype(prototype, name), name, { value: wrapper });
  }
}
