import { LockHandle } from '../engine/lock-handle.js';
import type { Lock } from '../engine/lock.js';
import type { CheckResult, DeferRelease } from '../engine/lock.runner.js';
import type { LockOptionsError } from '../errors/index.js';
import { LockScope } from '../interceptors/lock.scope.js';
import type { ResolveKeys } from '../keys/index.js';
import { lockUntil, runUnder } from '../lock.internals.js';
import type { LockService } from '../lock.service.js';
import { locksOf } from './lock.metadata.js';
import { optionError, show, type ContendedInfo, type LockOptions } from '../options/index.js';
import type { ContendedCall } from './distributed-lock.options.js';

export type Method = (this: unknown, ...args: never[]) => unknown;

/** One method under one lock. */
export interface LockedMethod {
  readonly id: symbol;
  readonly place: string;
  readonly method: Method;
  readonly keysOf: ResolveKeys;
  readonly condition: ((...args: never[]) => boolean) | undefined;
  readonly abortOnDisconnect: boolean | undefined;
  /** Where it is a function. */
  readonly onContended: ((info: ContendedCall, ...args: never[]) => unknown) | undefined;
  readonly options: LockOptions;
}

type OnContended = LockedMethod['onContended'] | 'throw' | 'skip';
const defaultAnswers = new WeakMap<LockService, OnContended>();

/** One call that takes the lock. */
export class LockedCall {
  /** @param scope that of the handler, where the call is the handler's own: the lock then lasts as long as the scope */
  constructor(
    private readonly locked: LockedMethod,
    private readonly service: LockService,
    private readonly args: readonly never[],
    private readonly keys: string | readonly string[],
    readonly scope: LockScope | undefined,
  ) {}

  /**
   * @param signal what ends the wait, besides the scope
   * @param deferRelease receives the release, instead of the body's end
   */
  withLock(
    body: () => unknown,
    signal?: AbortSignal,
    deferRelease?: DeferRelease,
    checkResult?: CheckResult,
  ): Promise<unknown> {
    const { locked, service, args, keys, scope } = this;
    const cancellation = scope && signal ? AbortSignal.any([scope.signal, signal]) : (signal ?? scope);
    return lockUntil(
      service,
      keys,
      optionsFor(locked, service, args),
      cancellation,
      untilDisconnect(locked, service, body),
      deferRelease,
      checkResult,
    );
  }
}

/**
 * Under this property Nest injects the service into classes with locked methods. All copies of the package, ESM and CommonJS, share it. Nest
 * shows its name when there is no such service.
 */
export const LOCK_SERVICE = Symbol.for('LockService of nestjs-distributed-lock: import LockModule.forRoot()');

const currentRequest = (): unknown => LockScope.current()?.request();

/** What a call of the method needs to take its lock, or `undefined` where its condition says that it needs none. */
export function lockedCall(locked: LockedMethod, self: unknown, args: readonly never[]): LockedCall | undefined {
  const { id, place, condition, keysOf } = locked;
  const service = serviceOf(self, place);
  const needed: unknown = condition === undefined || condition.apply(self, [...args]);
  if (needed === false) return undefined;
  if (needed !== true) throw optionError(place, `condition answered ${show(needed)}, but must answer true or false`);
  const keys = keysOf({ self, args, request: currentRequest });
  const current = LockScope.current();
  const scope = current?.claim(id, locksOf) ? current : undefined;
  return new LockedCall(locked, service, args, keys, scope);
}

/** The service that Nest has injected into an object. @throws LockOptionsError when it has not */
export function serviceOf(self: unknown, place: string): LockService {
  const service = (self as { [LOCK_SERVICE]?: LockService } | null | undefined)?.[LOCK_SERVICE];
  if (service === undefined) throw withoutService(self, place);
  return service;
}

function withoutService(self: unknown, place: string): LockOptionsError {
  return optionError(
    place,
    self === undefined || self === null
      ? 'the method was called without its object. Call it as service.method(), or bind it'
      : 'Nest has not created this object, so it has no LockService. Make its class a provider or ' +
          'controller and get it by injection instead of by `new`; or, in a unit test, wrap it: withTestLocks(new …), from ' +
          "'nestjs-distributed-lock/testing'",
  );
}

/** The method's options for one call. */
function optionsFor({ options, onContended }: LockedMethod, service: LockService, args: readonly never[]): LockOptions {
  const answer: OnContended = onContended ?? options.onContended ?? defaultOf(service);
  if (typeof answer !== 'function') return options;
  const context = LockScope.current()?.context;
  return { ...options, onContended: (info: ContendedInfo): unknown => answer({ ...info, context }, ...args) };
}

/** What the service answers on a busy key where the method does not say it. Looked at once, since it never changes. */
function defaultOf(service: LockService): OnContended {
  let answer = defaultAnswers.get(service);
  if (answer === undefined) {
    // A stand-in for unit tests may have withLock() alone.
    const defaults = (service as Partial<LockService>).options?.();
    answer = defaults?.onContended ?? 'throw';
    defaultAnswers.set(service, answer);
  }
  return answer;
}

/** The body, under a lock whose signal aborts too when its client disconnects, where that was asked for. */
function untilDisconnect<T>(
  { abortOnDisconnect }: LockedMethod,
  service: LockService,
  body: () => T,
): (lock: Lock) => T | Promise<T> {
  const scope = LockScope.current();
  if (scope === undefined || !(abortOnDisconnect ?? scope.abortOnDisconnect)) return body;
  const { signal } = scope;
  return (lock) => runUnder(service, new LockHandle(lock, signal), body);
}
