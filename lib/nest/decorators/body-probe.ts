import 'reflect-metadata';
import { AsyncContext } from '../../utils/async-context.js';
import type { Method } from './locked-method.js';

const PROBE = Symbol.for('nestjs-distributed-lock:body-probe');

export interface BodyProgress {
  started: boolean;
  completed: boolean;
}

/** Tells an outer decorator how far the body below a lock or a job got. The outcome of the call does not show that. */
export class BodyProbe {
  /** Created on demand, so that unobserved methods skip the lookup. */
  #progress: AsyncContext<BodyProgress> | undefined;

  static of(method: Method): BodyProbe | undefined {
    return Reflect.getOwnMetadata(PROBE, method) as BodyProbe | undefined;
  }

  /** Returns the function to call instead of `method`. Wrappers inherit the probe with the method's metadata. */
  static attach(method: Method): Method {
    // Only the innermost of several locks calls the body.
    if (BodyProbe.of(method)) return method;
    const probe = new BodyProbe();
    Reflect.defineMetadata(PROBE, probe, method);
    return function (...args) {
      const progress = probe.#progress?.get();
      if (progress === undefined) return method.apply(this, args);
      progress.started = true;
      return Promise.resolve(method.apply(this, args)).then((result) => {
        progress.completed = true;
        return result;
      });
    };
  }

  /** Updates `progress` while `call` runs the decorated method. */
  observe<T>(progress: BodyProgress, call: () => T): T {
    return (this.#progress ??= new AsyncContext()).run(progress, call);
  }
}
