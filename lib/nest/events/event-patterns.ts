import type { MetadataScanner } from '@nestjs/core';
import { runAttached } from '../../instrumentation/events/current-event.js';
import { replaceMethod } from '../../instrumentation/wrappers.js';
import type { Members } from '../../utils/members.js';
import { CurrentRequest } from '../interceptors/current-request.js';
import { declaringPrototype } from '../lock-metadata.js';
import { keepIdentity, type Method } from '../method-decorator.js';
import { isEventHandler } from '../nest-internals.js';

const WRAPPED = Symbol.for('nestjs-distributed-lock:event-handler');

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
    replaceMethod(declaringPrototype(prototype, name) as object, name, wrapper);
  }
}
