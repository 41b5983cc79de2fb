import 'reflect-metadata';
import { decoratedMethod, refuseBareUse } from '../../nest/method-decorator.js';

const DISPATCHER = Symbol.for('nestjs-distributed-lock:dispatcher');
const USE = '@DispatchJobs()';

/**
 * Marks a method with `@Cron()` or `@Interval()` that calls `LockService.runJob()` for many keys, such as one for each
 * tenant. It runs on every instance, and gives those calls their tick.
 *
 * The method is also called once after the start-up, so that durable jobs catch up. Do all of its work in `runJob()`.
 *
 * @throws LockOptionsError at start-up, if the method has no such schedule, or has a job decorator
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
