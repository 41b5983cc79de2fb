import type { Observable } from 'rxjs';
import { LockOptionsError } from '../../core/errors/index.js';
import { keyResolver, readsRequest, type KeySource } from '../../core/keys/index.js';
import {
  checkTemplates,
  lockRulesExcept,
  optionError,
  readOptions,
  rules,
  type LockOptions,
  type RulesFor,
} from '../../core/options/index.js';
import { showKey } from '../../utils/show.js';
import { bindInterceptor, requireRequest } from '../interceptors/interceptor-binding.js';
import { addLockMetadata, generatedHandlers, type ReturnShape } from '../lock-metadata.js';
import { describeRoute } from '../open-api.js';
import { injectRuntimeRef } from '../runtime-ref.js';
import { BodyProbe } from './body-probe.js';
import { lockedAsyncIterable } from './locked-async-iterable.js';
import { lockedPromise, type ContendedCall } from './locked-method.js';
import { lockedObservable } from './locked-observable.js';
import { decoratedMethod, refuseBareUse, replaceMethod, returnShape, type Method } from '../method-decorator.js';
import { methodInfo } from './method-info.js';

/** Options for `@DistributedLock()`. Options that are not set fall back to the module's defaults. */
export interface DistributedLockOptions<
  A extends readonly unknown[] = readonly never[],
  C extends 'throw' | 'skip' = 'throw' | 'skip',
> extends Omit<LockOptions, 'signal' | 'onContended'> {
  /**
   * The action to take when the key does not become free within `wait`: see {@link OnContended}. Default `throw`.
   *
   * A function also receives the method's arguments, and the instance as `this`. Its result replaces the method's, and
   * may be a value or have the method's return type. A handler that is skipped responds without content, whatever its
   * return type. On a route with `@Res()`, the function stands in for the handler: a value that it returns is sent, and
   * otherwise it must respond by itself.
   *
   * On such a route, or one with `@Next()`, return `null` for an empty response. A value goes straight to `res.send()`,
   * without interceptors. A returned response object, stream, Observable or subscription is not sent. With `skip`, or a
   * function of the module, the package responds unless the headers have been sent.
   */
  readonly onContended?: C | ((info: ContendedCall, ...args: A) => unknown);
  /**
   * A predicate on the method's arguments, with the instance as `this`. If it returns `false`, the call runs without a
   * lock. It must return a boolean synchronously. Default: every call is locked.
   */
  readonly condition?: (...args: A) => boolean;
  /**
   * Whether a disconnect of the client, or the timeout of an interceptor, cancels the wait and aborts `lock.signal`. A
   * method that has started still holds its lock until it ends. Default: the module's `abortOnDisconnect`.
   *
   * It works with HTTP, GraphQL and WebSockets. On a service, it needs `LockInterceptor` on the calling handler.
   */
  readonly abortOnDisconnect?: boolean;
  /**
   * The kind of value that the method returns. By default it is inferred from the declared return type, which requires
   * `emitDecoratorMetadata`. Set it if the method returns an Observable that its signature does not declare, or returns
   * an async iterable without being an async generator. With `'promise'`, any result is returned as it is, after the
   * release.
   *
   * `import type` erases the declared type, so import `Observable` as a class. The result of `ClientProxy.emit()` needs
   * no declaration, and a handler may also return it with `pipe()`. To combine several, as with `forkJoin()`, await
   * them with `lastValueFrom()`, or they can complete before Nest subscribes.
   */
  readonly returns?: 'promise' | 'observable' | 'asyncIterable';
  /**
   * Whether the returned Observable or async iterable is a feed that ends only when its subscriber leaves. That then
   * cancels the wait or releases the lock at once, and a shutdown does not wait for the feed. Otherwise, the lock is
   * held until the work in flight has ended. Default: `true` for a handler with `@Sse()`, otherwise `false`.
   *
   * Without it, the interceptors of a route or a resolver also continue after the client has left, so a transaction
   * still commits.
   *
   * A route that writes an endless Observable to `@Res()` needs this option too. With async generators, lock the
   * outermost one. If an unlocked generator wraps it, as the `filter` of Mercurius does, the lock is released only at
   * the next value.
   */
  readonly endless?: boolean;
}

/**
 * The return types that a locked method may have. Locking is asynchronous, so it cannot return a value synchronously.
 */
type Lockable = PromiseLike<unknown> | Observable<unknown> | AsyncIterable<unknown>;

/** An argument list that starts with `A`. */
type StartingWith<A extends readonly unknown[]> = readonly [...A, ...unknown[]];

/** Requires a return type that includes `undefined`, which a call returns with `onContended: 'skip'`. */
type Skippable<M extends (...args: never[]) => unknown> =
  ReturnType<M> extends PromiseLike<infer R>
    ? undefined extends R
      ? undefined
      : // eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- matches Promise<void>
        void extends R
        ? undefined
        : { error: "with onContended: 'skip' a call may return undefined: declare Promise<… | undefined>" }
    : undefined;

/**
 * An overload that returns an `error` for an unsuitable method, which the compiler refuses as the result of a
 * decorator. Unlike a constraint, it leaves the decorator a `MethodDecorator`, for `applyDecorators()`.
 */
type ChecksMethod<A extends readonly unknown[], C> = <M extends (...args: never[]) => unknown>(
  target: object,
  method: string | symbol,
  descriptor: TypedPropertyDescriptor<M>,
) => [ReturnType<M>] extends [Lockable]
  ? [Parameters<M>] extends [StartingWith<A>]
    ? [C] extends ['skip']
      ? Skippable<M>
      : undefined
    : { error: 'a function in the decorator takes other parameters than the method' }
  : { error: 'a locked method is asynchronous: declare it async, and await its calls' };

/**
 * The decorator that {@link DistributedLock} returns. It type-checks the method's parameters against the key function,
 * and its return type against `onContended`. Within `applyDecorators()`, these checks do not apply.
 */
export type LockedMethodDecorator<A extends readonly unknown[], C = 'throw'> = ChecksMethod<A, C> & MethodDecorator;

const RULES = {
  ...lockRulesExcept('signal'),
  condition: rules.optional(rules.func("a function of the method's arguments")),
  returns: rules.optional(rules.oneOf('promise', 'observable', 'asyncIterable')),
  endless: rules.optional(rules.bool),
  abortOnDisconnect: rules.optional(rules.bool),
} satisfies RulesFor<DistributedLockOptions>;

const LOCKED = { promise: lockedPromise, observable: lockedObservable, asyncIterable: lockedAsyncIterable } as const;

/**
 * Runs a method under a distributed lock, so that calls with the same key do not overlap, in any process.
 *
 * The lock is held until the returned promise settles, or until the returned Observable or async iterable ends. On a
 * handler, it also covers the interceptors, and is released before the response is sent. In a transaction, an exclusive
 * lock lasts until the commit or rollback.
 *
 * Placeholders are resolved from the arguments that the method receives, after pipes:
 *
 * - `<orderId>` or `<dto.items.0.id>`: a parameter name, with an optional property path
 * - `<0.id>`: a parameter position
 * - `<this.tenant>`: a property of the instance
 * - `<ctx.user.id>`: a property of the current request. In a service, prefer a parameter, because a task of a shared
 *   queue can run in the async context of another request
 *
 * A call fails with `LockContendedError` if the key is not free within `wait` (default 5 s), with
 * `LockUnavailableError` if the store cannot be reached, and with `LockKeyError` if a placeholder has no valid value.
 * The method does not run in these cases. The handler of an HTTP route responds with status 423, 503 or 400.
 *
 * Nobody sends an event again, so the default `wait` of an `@OnEvent()`, `@EventPattern()` or CQRS event handler is up
 * to 5 min. It stays 5 s if the handler skips, or has its own `onContended` function. A `wait` on the decorator or the
 * module always applies.
 *
 * The caller receives the result only after the release. If a stream or another `EventEmitter` in the result emits
 * `'error'` in the meantime, the event is emitted again for the caller's listener. Without a listener, it becomes a
 * process warning. A promise in the result is marked as handled, so its error reaches only code that awaits it. The
 * search for both covers three levels and 1,000 properties, but not the inside of an emitter, a `Map` or a `Set`.
 * `withLock()`, the job decorators, `@Idempotent()` and `onceInTransaction()` do the same. A lock from `acquire()`
 * cannot, because it never sees the result.
 *
 * Do not call the decorated handler of a gateway or a microservice from other code, which could receive the
 * transport's exception instead of the lock error. Put shared logic and its lock into a service.
 *
 * @param key a template such as `'order:<orderId>'`, an array of templates (all are acquired, or none), or a function
 *   that returns the key or keys for the method's arguments, with the instance as `this`
 * @param options overrides for the module's defaults
 * @throws LockKeyError, LockOptionsError when the class is defined, if the key or the options are invalid
 * @throws LockOptionsError on a static method, a property, an accessor or a synchronous generator, and above
 *   `@autobind`
 * @experimental On a method that returns an async iterable, such as an async generator, its behaviour can change in any
 *   release. It is stable on other methods.
 * @example
 * ```ts
 * @DistributedLock('order:<orderId>', { wait: '10s' })
 * async pay(orderId: string) {}
 * ```
 */
export function DistributedLock<A extends readonly unknown[], C extends 'throw' | 'skip' = 'throw'>(
  key: string | readonly string[] | ((...args: A) => string | readonly string[]),
  options: DistributedLockOptions<A, C> = {},
): LockedMethodDecorator<A, C> {
  refuseBareUse("@DistributedLock('order:<orderId>')", key);
  return lockedBy(key as KeySource, options) as LockedMethodDecorator<A, C>;
}

function lockedBy(key: KeySource, options: object) {
  return (target: object, name: string | symbol, descriptor: TypedPropertyDescriptor<Method>) => {
    const use = `@DistributedLock(${typeof key === 'function' ? '…' : showKey(key)})`;
    const method = decoratedMethod(use, target, name, descriptor);
    const callSite = `${use} on ${target.constructor.name}.${String(name)}`;
    if (generatedHandlers(target, name).length > 0) {
      throw optionError(
        callSite,
        'a decorator such as @TsRestHandler(router) or @Implement(router) generates handlers from the method, and those would run without the lock. Place @DistributedLock() below that decorator',
      );
    }
    readOptions({ callSite, example: "{ wait: '5s' }" }, RULES, options);
    const {
      condition,
      returns,
      endless = false,
      abortOnDisconnect,
      onContended,
      ...rest
    } = options as DistributedLockOptions;
    const info = methodInfo(target, name, method, callSite);
    const keysOf = keyResolver(key, info);
    const given = {
      ...rest,
      template: rest.template ?? (typeof key === 'function' ? undefined : key),
      ...(typeof onContended === 'string' && { onContended }),
    };
    if (typeof key !== 'function') checkTemplates(given.template, [key].flat(), callSite);
    const shape = returns ?? returnShape(target, name, method, callSite);
    refuseAsync(method, shape, callSite);
    if (abortOnDisconnect || readsRequest(key, info)) requireRequest(target, name, callSite);
    const id = Symbol(callSite);
    const probe = BodyProbe.for(target, name);
    const locked = LOCKED[shape]({
      id,
      callSite,
      name,
      method: probe.passingOnTo(method),
      probe,
      condition,
      abortOnDisconnect,
      endless,
      isShapeDeclared: returns !== undefined,
      onContended: typeof onContended === 'function' ? onContended : undefined,
      // Frozen, so that they are validated only once.
      options: Object.freeze(given),
      keysOf,
    });
    replaceMethod(target, name, descriptor, locked);
    addLockMetadata(target, name, locked, { id, callSite, shape, endless, abortOnDisconnect, options: given });
    injectRuntimeRef(target);
    bindInterceptor(target, name, descriptor);
    describeRoute(target, name, (onContended ?? 'throw') === 'throw' ? [423, 503] : [503]);
  };
}

/**
 * Rejects an async method that is declared to return a stream. It returns a promise, which cannot be subscribed to or
 * iterated.
 */
function refuseAsync(method: Method, shape: ReturnShape, callSite: string): void {
  if (shape === 'promise' || Object.prototype.toString.call(method) !== '[object AsyncFunction]') return;
  throw new LockOptionsError(
    `${callSite}: returns is '${shape}', but the method is async and returns a promise. Remove async or the returns option.`,
  );
}
