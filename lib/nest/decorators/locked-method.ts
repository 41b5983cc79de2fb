import type { ResolveKeys } from '../../core/keys/index.js';
import type { CallControls, LockRuntime } from '../../core/lock.runtime.js';
import { optionError, show, type ContendedInfo, type LockOptions } from '../../core/options/index.js';
import { LockScope } from '../interceptors/lock.scope.js';
import type { BodyProbe } from './body-probe.js';
import type { ContendedCall } from './distributed-lock.options.js';
import { locksOf } from './lock.metadata.js';

export type Method = (this: unknown, ...args: never[]) => unknown;

/** One use of `@DistributedLock` on a method. */
export interface LockedMethod {
  readonly id: symbol;
  readonly place: string;
  readonly method: Method;
  readonly probe: BodyProbe;
  readonly keysOf: ResolveKeys;
  readonly condition: ((...args: never[]) => boolean) | undefined;
  readonly abortOnDisconnect: boolean | undefined;
  /** The `onContended` option, if it is a function. */
  readonly onContended: ((info: ContendedCall, ...args: never[]) => unknown) | undefined;
  readonly options: LockOptions;
}

/** One call of a locked method, with its keys resolved. */
export interface LockedCall {
  /** The handler's scope, if this call is the handler itself. It cancels the wait when the client disconnects. */
  readonly scope: LockScope | undefined;
  withLock(
    body: () => unknown,
    controls?: { readonly signal?: AbortSignal; readonly deferRelease?: CallControls['deferRelease'] },
  ): Promise<unknown>;
}

/**
 * The property under which Nest injects the runtime into classes with locked methods. The ESM and CommonJS builds share it, and Nest prints
 * its description if the provider is missing.
 */
export const LOCK_RUNTIME = Symbol.for(
  'LockModule is missing. In a test, add `imports: [LockModule.forRoot(testLocks().options)]` to createTestingModule(); ' +
    "testLocks is in 'nestjs-distributed-lock/testing'. In an application, import LockModule.forRoot({ store })",
);

const currentRequest = (): unknown => LockScope.current()?.request();

/** Resolves the keys of a call. Returns `undefined` if `condition` exempts the call from locking. */
export function lockedCall(locked: LockedMethod, self: unknown, args: readonly never[]): LockedCall | undefined {
  const { id, place, condition, keysOf, probe } = locked;
  probe.withhold();
  const runtime = runtimeOf(self, place);
  const needed: unknown = condition === undefined || condition.apply(self, [...args]);
  if (needed === false) return undefined;
  if (needed !== true) throw optionError(place, `condition returned ${show(needed)}, but must return true or false`);

  const keys = keysOf({ self, args, request: currentRequest });
  const current = LockScope.current();
  const scope = current?.claim(id, locksOf) ? current : undefined;
  return {
    scope,
    withLock: (body, { signal, deferRelease } = {}) =>
      runtime.withLock(keys, optionsFor(locked, runtime, args), body, {
        signal: scope && signal ? AbortSignal.any([scope.signal, signal]) : (signal ?? scope),
        bodySignal: disconnectSignal(locked),
        deferRelease,
      }),
  };
}

/**
 * Returns the runtime that Nest has injected into an object.
 *
 * @throws LockOptionsError if there is none
 */
export function runtimeOf(self: unknown, place: string): LockRuntime {
  const runtime = (self as { [LOCK_RUNTIME]?: LockRuntime } | null | undefined)?.[LOCK_RUNTIME];
  if (runtime !== undefined) return runtime;
  throw optionError(
    place,
    self === undefined || self === null
      ? 'the method was called without its object. Call it as service.method(), or bind it'
      : 'Nest has not created this object, so it cannot take locks. Make its class a provider or ' +
          'controller and get it by injection instead of by `new`; or, in a unit test, wrap it: withTestLocks(new …), from ' +
          "'nestjs-distributed-lock/testing'",
  );
}

/** Returns the method's options, with the execution context and the arguments bound to an `onContended` function. */
function optionsFor(locked: LockedMethod, { defaults }: LockRuntime, args: readonly never[]): LockOptions {
  const { options } = locked;
  const fallback: LockedMethod['onContended'] | string =
    locked.onContended ?? options.onContended ?? defaults.onContended;
  if (typeof fallback !== 'function') return options;
  const context = LockScope.current()?.context;
  return { ...options, onContended: (info: ContendedInfo): unknown => fallback({ ...info, context }, ...args) };
}

function disconnectSignal({ abortOnDisconnect }: LockedMethod): AbortSignal | undefined {
  const scope = LockScope.current();
  return (abortOnDisconnect ?? scope?.abortOnDisconnect) ? scope?.signal : undefined;
}
