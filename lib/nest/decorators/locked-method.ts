import type { ExecutionContext } from '@nestjs/common';
import type { ResolveKeys } from '../../core/keys/index.js';
import type { LockRuntime } from '../../core/lock-runtime.js';
import { optionError, show, type ContendedInfo, type LockOptions } from '../../core/options/index.js';
import { LockScope } from '../interceptors/lock-scope.js';
import { isEndless } from '../metadata/lock-metadata.js';
import { injectedRef, RuntimeRef, runtimeSlot } from '../runtime-ref.js';
import type { BodyProbe } from './body-probe.js';
import type { ContendedCall } from './distributed-lock-options.js';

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
  readonly endless: boolean;
  /** Whether the `returns` option is set, so that the result need not be checked. */
  readonly isShapeDeclared: boolean;
  /** The `onContended` option, if it is a function. */
  readonly onContended: ((info: ContendedCall, ...args: never[]) => unknown) | undefined;
  readonly options: LockOptions;
}

/** One call of a locked method, with its keys resolved. */
export interface LockedCall {
  /** The handler's scope, if this call is the handler itself. The lock is then held until that scope releases it. */
  readonly scope: LockScope | undefined;
  /** @param unsubscribed aborts when the caller no longer awaits the result. A handler's scope reports that by itself */
  withLock(body: () => unknown, unsubscribed?: AbortSignal): Promise<unknown>;
}

export class LockRuntimeRef extends RuntimeRef<LockRuntime> {
  protected readonly module = 'LockModule';
  /** The module's default for the option. */
  abortOnDisconnect = false;
}

export const LOCK_RUNTIME = runtimeSlot('LockModule', '{ store }', 'testLocks().options');

const currentRequest = (): unknown => LockScope.current()?.request();

/** Resolves the keys of a call. Returns `undefined` if `condition` exempts the call from locking. */
export function lockedCall(locked: LockedMethod, self: unknown, args: readonly never[]): LockedCall | undefined {
  const { id, place, condition, keysOf, probe } = locked;
  probe.withhold();
  const ref = runtimeRefOf(self, place);
  const needed: unknown = condition === undefined || condition.apply(self, [...args]);
  if (needed === false) return undefined;
  if (needed !== true) throw optionError(place, `condition returned ${show(needed)}, but must return true or false`);

  const keys = keysOf({ self, args, request: currentRequest });
  const current = LockScope.current();
  const scope = current?.claim(id) ? current : undefined;
  return {
    scope,
    async withLock(body, unsubscribed) {
      const runtime = ref.current ?? (await ref.started(place));
      const released = scope?.releaseEarlierAttempt();
      if (released !== undefined) await released;
      const context = LockScope.current()?.context;
      try {
        return await runtime.withLock(keys, optionsFor(locked, runtime, context, args), body, {
          callerGone: scope ?? unsubscribed,
          bodySignal: (locked.abortOnDisconnect ?? ref.abortOnDisconnect) ? LockScope.current()?.signal : undefined,
          deferRelease: scope && ((release) => scope.deferRelease(release)),
          endless: locked.endless || (scope !== undefined && lastsWithClient(context)),
        });
      } catch (error) {
        scope?.unclaim(id);
        throw error;
      }
    },
  };
}

/** @throws LockOptionsError unless Nest has injected a real reference into the object */
export function runtimeRefOf(self: unknown, place: string): LockRuntimeRef {
  return injectedRef(self, LOCK_RUNTIME, place) as LockRuntimeRef;
}

/** Returns the method's options, with the execution context and the arguments bound to an `onContended` function. */
function optionsFor(
  locked: LockedMethod,
  { defaults }: LockRuntime,
  context: ExecutionContext | undefined,
  args: readonly never[],
): LockOptions {
  const { options } = locked;
  const fallback: LockedMethod['onContended'] | string =
    locked.onContended ?? options.onContended ?? defaults.onContended;
  if (typeof fallback !== 'function') return options;
  return { ...options, onContended: (info: ContendedInfo): unknown => fallback({ ...info, context }, ...args) };
}

/** Whether a handler may stream for as long as its client is connected. */
function lastsWithClient(context: ExecutionContext | undefined): boolean {
  return context !== undefined && (context.getType() === 'ws' || isEndless(context.getHandler()));
}
