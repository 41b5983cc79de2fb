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

/** Options for `@DistributedLock()`, which override the module's defaults. */
export interface DistributedLockOptions<
  A extends readonly unknown[] = readonly never[],
  C extends 'throw' | 'skip' = 'throw' | 'skip',
> extends Omit<LockOptions, 'signal' | 'onContended'> {
  /**
   * The action when the key does not become free within `wait`: see {@link OnContended}. A function also receives the
   * method's arguments, with the instance as `this`, and its result replaces the method's. Default `throw`.
   *
   * On a route with `@Res()` or `@Next()`, that result goes straight to `res.send()`, without interceptors, and `null`
   * gives an empty response. If the function returns nothing, the response object, a stream or a subscription, it must
   * respond by itself. With `skip`, or the module's function, the package responds unless the headers have been sent.
   */
  readonly onContended?: C | ((info: ContendedCall, ...args: A) => unknown);
  /**
   * A synchronous predicate on the method's arguments, with the instance as `this`. If it returns `false`, the call
   * runs without a lock.
   */
  readonly condition?: (...args: A) => boolean;
  /**
   * Whether a client's disconnect, or an interceptor's timeout, cancels the wait and aborts `lock.signal`. A running
   * method still holds its lock until it ends. It works with HTTP, GraphQL and WebSockets, and on a service only if the
   * calling handler has `LockInterceptor`. Default: the module's option.
   */
  readonly abortOnDisconnect?: boolean;
  /**
   * The kind of value that the method returns. With `'promise'`, any result is returned as it is, after the release.
   * Default: the declared return type, which needs `emitDecoratorMetadata`, and which `import type` erases.
   *
   * Set it for an undeclared Observable, or for an async iterable from a method that is no async generator. The result
   * of `ClientProxy.emit()` needs no declaration.
   */
  readonly returns?: 'promise' | 'observable' | 'asyncIterable';
  /**
   * Whether the returned Observable or async iterable is a feed that ends only when its subscriber leaves. Leaving then
   * cancels the wait or releases the lock at once, instead of after the work in flight, and a shutdown does not wait
   * for the feed. A handler's interceptors are unsubscribed too, so a transaction interceptor might not commit.
   * Default: `true` with `@Sse()`, otherwise `false`.
   */
  readonly endless?: boolean;
}

type Lockable = PromiseLike<unknown> | Observable<unknown> | AsyncIterable<unknown>;

type StartingWith<A extends readonly unknown[]> = readonly [...A, ...unknown[]];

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
 * Returns an `error` type for an unsuitable method, which the compiler refuses as the result of a decorator. A
 * constraint would keep the decorator from being a `MethodDecorator`, which `applyDecorators()` needs.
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
 * The decorator that {@link DistributedLock} returns. It type-checks the method against the key function and
 * `onContended`, except within `applyDecorators()`.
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
 * The lock lasts until the returned promise, Observable or async iterable ends. It also covers a handler's interceptors
 * and, if exclusive, an enclosing transaction's commit.
 *
 * The method does not run if the key is still held after `wait` (`LockContendedError`, 423), the store is unreachable
 * (`LockUnavailableError`, 503), or a placeholder has no valid value (`LockKeyError`, 400 on a route).
 *
 * @param key a template such as `'order:<orderId>'`, an array of templates (all or none are locked), or a function of
 * the method's arguments. A placeholder reads a parameter (`<dto.id>`, `<0>`), the instance (`<this.tenant>`) or the
 * request (`<ctx.user.id>`)
 * @experimental Only on methods that return an async iterable.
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

function refuseAsync(method: Method, shape: ReturnShape, callSite: string): void {
  if (shape === 'promise' || Object.prototype.toString.call(method) !== '[object AsyncFunction]') return;
  throw new LockOptionsError(
    `${callSite}: returns is '${shape}', but the method is async and returns a promise. Remove async or the returns option.`,
  );
}
