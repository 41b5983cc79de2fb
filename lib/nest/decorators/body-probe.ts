import 'reflect-metadata';
import { AsyncContext } from '../../utils/async-context.js';
import type { Method } from './locked-method.js';

const PROBE = Symbol.for('nestjs-distributed-lock:body-probe');

export interface BodyProgress {
  /** Whether a lock or a job has received the call without passing it on. */
  withheld: boolean;
  completed: boolean;
}

/**
 * Tells an outer decorator how far the body below a lock or a job got. The outcome of the call does not show that.
 *
 * A probe belongs to the class, because another decorator may replace the function without copying its metadata. If such a
 * decorator loses the async context, nothing is reported, and the body counts as started.
 */
export class BodyProbe {
  /** Created on demand, so that unobserved methods skip the lookup. */
  #progress: AsyncContext<BodyProgress> | undefined;

  /** Returns the probe that the locks and jobs of a method report to. */
  static for(prototype: object, name: string | symbol): BodyProbe {
    const probe = (Reflect.getOwnMetadata(PROBE, prototype, name) as BodyProbe | undefined) ?? new BodyProbe();
    Reflect.defineMetadata(PROBE, probe, prototype, name);
    return probe;
  }

  /** Returns the probe of the decorators that have been applied so far. Those above the caller get another one. */
  static take(prototype: object, name: string | symbol): BodyProbe | undefined {
    const probe = Reflect.getOwnMetadata(PROBE, prototype, name) as BodyProbe | undefined;
    Reflect.deleteMetadata(PROBE, prototype, name);
    return probe;
  }

  /** Reports that a lock or a job has received a call. */
  withhold(): void {
    const progress = this.#progress?.get();
    if (progress !== undefined) progress.withheld = true;
  }

  /** Returns the function through which a lock or a job passes a call on to `method`. */
  passingOnTo(method: Method): Method {
    const current = (): BodyProgress | undefined => this.#progress?.get();
    return function (...args) {
      const progress = current();
      if (progress === undefined) return method.apply(this, args);
      progress.withheld = false;
      return Promise.resolve(method.apply(this, args)).then((result) => {
        // The method may be a further lock, which has skipped the body.
        progress.completed ||= !progress.withheld;
        return result;
      });
    };
  }

  /** Updates `progress` while `call` runs the decorated method. */
  observe<T>(progress: BodyProgress, call: () => T): T {
    return (this.#progress ??= new AsyncContext()).run(progress, call);
  }
}
