import 'reflect-metadata';
import { decoratedMethod, refuseBareUse } from '../../nest/method-decorator.js';

const DISPATCHER = Symbol.for('nestjs-distributed-lock:dispatcher');
const USE = '@DispatchJobs()';

/**
 * Marks a method with `@Cron()` or `@Interval()` that calls `LockService.runJob()` for many keys, such as one for each
 * tenant. It runs on every instance, and those calls get their tick from it.
 *
 * The method is also called once after the start-up, without a tick, so that jobs with `catchUp` or `retries` run what
 * they have missed. Do all of its work in `runJob()`.
 *
 * @throws LockOptionsError when the application starts, if the method has no such schedule, or a job decorator
 */
export function DispatchJobs(): MethodDecorator;
export function DispatchJobs(misuse?: unknown): MethodDecorator {
  refuseBareUse(USE, misuse);
  return (target, name, descriptor) => {
    decoratedMethod(USE, target, name, descriptor);
    Reflect.defineMetadata(DISPATCHER, true, target, name);
  };
}

export function isDispatcher(object: object | null, method: string): boolean {
  return object !== null && Reflect.hasMetadata(DISPATCHER, object, method);
}
