import { Inject, type Type } from '@nestjs/common';
import { systemClock } from '../core/contract/index.js';
import type { AnyNamedStore } from '../core/engine/backend/named-store.js';
import { optionError } from '../core/options/index.js';
import type { LockRuntime } from '../core/runtime/lock-runtime.js';
import { CustomProviders } from './custom-providers.js';

/** How long a call at start-up waits for its module's options, which never arrive if they depend on that call. */
const OPTIONS_TIMEOUT_MS = 10_000;

const BRAND = Symbol.for('nestjs-distributed-lock:runtime-ref');

/**
 * What Nest injects into a class with decorated methods. It does not depend on the module's options, so they can depend
 * on such a class without a cycle.
 *
 * Like every provider, it has no `#private` members, which cannot be read through an instrumentation's Proxy.
 */
export abstract class RuntimeRef<T> {
  readonly [BRAND] = true;
  /** Whether the module has shut down, or has failed to start. */
  isClosed = false;
  /** The stores that other configurations of the module must have too. */
  sharedStores: ReadonlyMap<string, AnyNamedStore> = new Map();
  /** Called once the module has shut down, or has failed to start. Must be idempotent. */
  onClose: (() => void) | undefined;
  private starting: Promise<T> | undefined;
  private readonly waiters = new Set<(starting: Promise<T>) => void>();

  constructor(public current?: T) {}

  abstract get slot(): RuntimeSlot;

  /** `useMocker()` can inject a mock instead. */
  static isReal(value: unknown): boolean {
    return (value as Partial<RuntimeRef<unknown>> | null | undefined)?.[BRAND] === true;
  }

  start(create: () => T | Promise<T>): Promise<T> {
    const createAndKeep = async (): Promise<T> => (this.current = await create());
    const starting = createAndKeep();
    this.starting = starting;
    for (const resolve of this.waiters) resolve(starting);
    this.waiters.clear();
    starting.catch(() => this.close());
    return starting;
  }

  close(): void {
    this.isClosed = true;
    this.slot.customProviders.removeClosed();
    this.onClose?.();
  }

  /** Waits for the runtime, for a call that a provider makes while Nest creates it. */
  started(callSite: string): Promise<T> {
    if (this.starting !== undefined) return this.starting;
    return new Promise((resolve, reject) => {
      const problem =
        `the method was called during start-up, but ${this.slot.module} did not receive its options within ${OPTIONS_TIMEOUT_MS / 1_000} s. ` +
        'If they depend on this call, make it in onModuleInit() instead. They must not depend on a request-scoped provider either';
      const timer = systemClock.after(OPTIONS_TIMEOUT_MS, () => reject(optionError(callSite, problem)), true);
      this.waiters.add((starting) => {
        timer.cancel();
        resolve(starting);
      });
    });
  }
}

/** Where Nest injects a module's {@link RuntimeRef} into a class. */
export interface RuntimeSlot {
  /** The ESM and CommonJS builds share it, and Nest prints its description if the provider is missing. */
  readonly property: symbol;
  readonly module: string;
  readonly advice: string;
  readonly customProviders: CustomProviders;
}

export function runtimeSlot(module: string, example: string, testExample: string): RuntimeSlot {
  const advice =
    `In a test, add \`imports: [${module}.forRoot(${testExample})]\` to createTestingModule(); ` +
    `${testExample.split('(')[0]} is in 'nestjs-distributed-lock/testing'. In an application, import ${module}.forRoot(${example})`;
  const property = Symbol.for(`${module} is missing. ${advice}`);
  return { property, module, advice, customProviders: new CustomProviders(property) };
}

export function injectedRef(self: unknown, slot: RuntimeSlot, callSite: string): unknown {
  const { property, module, advice, customProviders } = slot;
  if (self === undefined || self === null)
    throw optionError(callSite, 'the method was called without its object. Call it as service.method(), or bind it');
  if (customProviders.needsRef(self) && customProviders.supply(self) === 'ambiguous') {
    throw optionError(
      callSite,
      `this object is from useFactory or useValue, and could belong to several ${module}s in this process. ` +
        'Provide it with useClass. In tests, close each application before the next one starts',
    );
  }
  const ref = (self as Record<symbol, unknown>)[property];
  if (RuntimeRef.isReal(ref)) return ref;
  throw optionError(
    callSite,
    ref === undefined
      ? `this object is not a provider of an application that imports ${module}.forRoot(). Provide it, get it by injection ` +
          'instead of by `new`, and call it in onModuleInit() or later. A request-scoped or transient factory needs the class as its token. ' +
          "In a unit test, wrap it: withTestLocks(new …), from 'nestjs-distributed-lock/testing'"
      : `${module} is missing, and useMocker() has replaced it with a mock that cannot run the method. ${advice}`,
  );
}

export class LockRuntimeRef extends RuntimeRef<LockRuntime> {
  abortOnDisconnect = false;

  get slot(): RuntimeSlot {
    return LOCK_RUNTIME;
  }
}

export const LOCK_RUNTIME = runtimeSlot('LockModule', '{ store }', 'testLocks().options');

export function runtimeRefOf(self: unknown, callSite: string): LockRuntimeRef {
  return injectedRef(self, LOCK_RUNTIME, callSite) as LockRuntimeRef;
}

/** Makes Nest inject a module's {@link RuntimeRef} into the class. Idempotent. */
export function injectRuntimeRef(
  target: object,
  token: Type = LockRuntimeRef,
  { property, customProviders } = LOCK_RUNTIME,
): void {
  if (customProviders.prototypes.has(target)) return;
  customProviders.prototypes.add(target);
  Inject(token)(target, property);
}
