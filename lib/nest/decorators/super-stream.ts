import { defer, firstValueFrom, Observable, takeWhile, tap } from 'rxjs';
import type { LockBody } from '../../core/engine/holding/lock.js';
import { WaitGroup } from '../../utils/wait-group.js';
import type { CurrentRequest } from '../interceptors/current-request.js';
import type { LockScope } from '../interceptors/lock-scope.js';
import { isEndless, isLockOfSuper } from '../lock-metadata.js';
import { isObservableInstance } from '../method-decorator.js';

/** Wraps a handler's scope, so that the lock of a `super` method also covers its {@link SuperStream}. */
export function scopeOfSuper(
  scope: LockScope,
  lockId: symbol,
  request: CurrentRequest,
  logUndelivered: (error: unknown) => void,
): Pick<LockScope, 'acquire'> | undefined {
  const handler = request.context.getHandler();
  if (!isLockOfSuper(handler, lockId) || isEndless(handler)) return undefined;
  return {
    acquire(id, underLock, method) {
      const stream = new SuperStream(request, logUndelivered);
      return scope.acquire(
        id,
        (body) => stream.cover(body, underLock),
        async (lock) => stream.track(await method(lock)),
      );
    },
  };
}

/**
 * The Observable to which an async, locked `super` method resolves. A `timeout()` in the override can close the
 * handler's scope during a step of this stream, or before `super` has returned it.
 */
class SuperStream {
  readonly #work = new WaitGroup();

  constructor(
    private readonly request: CurrentRequest,
    private readonly logUndelivered: (error: unknown) => void,
  ) {}

  /** Keeps the lock for a step in flight. The result does not wait for that, which would delay a timeout's error. */
  cover(body: LockBody<unknown>, underLock: (body: LockBody<unknown>) => Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      underLock(async (lock) => {
        const result = await body(lock);
        if (!this.#work.isIdle) resolve(result);
        await this.#work.idle();
        return result;
      }).then(resolve, reject);
    });
  }

  /** Keeps a stream subscribed until its step in flight has ended. */
  track(result: unknown): unknown {
    if (!isObservableInstance(result)) return result;
    const tracked = new Observable((subscriber) => {
      this.#work.add();
      const steps = result.pipe(
        tap((value) => subscriber.next(value)),
        takeWhile(() => !subscriber.closed),
      );
      const subscription = steps.subscribe({
        error: (error: unknown) => (subscriber.closed ? this.logUndelivered(error) : subscriber.error(error)),
        complete: () => subscriber.complete(),
      });
      subscription.add(() => this.#work.done());
    });
    return this.request.hasFinished ? this.#ensureSubscription(tracked) : tracked;
  }

  /**
   * Awaits the first step of a stream unless the override subscribes in this turn of the event loop: with
   * `from(query)`, that step is already in flight. A later subscriber receives its outcome, so that it does not run
   * again, unlocked.
   */
  #ensureSubscription(stream: Observable<unknown>): Observable<unknown> {
    let isSubscribed = false;
    let firstStep: Promise<unknown> | undefined;
    this.#work.add();
    setImmediate(() => {
      if (!isSubscribed) {
        firstStep = firstValueFrom(stream, { defaultValue: undefined });
        firstStep.catch(this.logUndelivered);
      }
      this.#work.done();
    });
    return defer(() => {
      isSubscribed = true;
      return firstStep ?? stream;
    });
  }
}
