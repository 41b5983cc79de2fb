import 'reflect-metadata';
import { AsyncContext } from '../../utils/async-context.js';
import { declaringPrototype } from '../lock-metadata.js';
import type { Method } from '../method-decorator.js';

const PROBE = Symbol.for('nestjs-distributed-lock:body-probe');

interface BodyProgress {
  /** Whether a lock or a job has received the call without passing it on. */
  withheld: boolean;
  completed: boolean;
}

/**
 * Tells an outer decorator whether the method inside a lock or job decorator has started and completed.
 *
 * A probe is stored on the class, because another decorator may replace the function without copying its metadata. If
 * such a decorator loses the async context, the method counts as started.
 */
export class BodyProbe {
  /** Created on demand, so that unobserved methods skip the lookup. */
  #progress: AsyncContext<BodyProgress> | undefined;

  static for(prototype: object, name: string | symbol): BodyProbe {
    const probe = (Reflect.getOwnMetadata(PROBE, prototype, name) as BodyProbe | undefined) ?? new BodyProbe();
    Reflect.defineMetadata(PROBE, probe, prototype, name);
    return probe;
  }

  /** Removes and returns the probe of the decorators applied so far. Later ones get a new probe. */
  static take(prototype: object, name: string | symbol): BodyProbe | undefined {
    // A class decorator can wrap a method that the class inherits.
    const owner = declaringPrototype(prototype, name) ?? prototype;
    const probe = Reflect.getOwnMetadata(PROBE, owner, name) as BodyProbe | undefined;
    Reflect.deleteMetadata(PROBE, prototype, name);
    return probe;
  }

  withhold(): void {
    const progress = this.#progress?.get();
    if (progress !== undefined) progress.withheld = true;
  }

  passingOnTo(method: Method): Method {
    const current = (): BodyProgress | undefined => this.#progress?.get();
    return function (...args) {
      const progress = current();
      if (progress === undefined) return method.apply(this, args);
      progress.withheld = false;
      return Promise.resolve(method.apply(this, args)).then((result) => {
        // `method` may be another lock wrapper that skipped the call.
        progress.completed ||= !progress.withheld;
        return result;
      });
    };
  }

  observe<T>(progress: BodyProgress, call: () => T): T {
    return (this.#progress ??= new AsyncContext()).run(progress, call);
  }
}
