// The providers and checks that the modules share.
import type { FactoryProvider, InjectionToken } from '@nestjs/common';
import { DiscoveryService, ModulesContainer } from '@nestjs/core';
import { LockOptionsError } from '../core/errors/index.js';
import { optionError, requireOptions } from '../core/options/index.js';
import { show } from '../utils/show.js';
import { RuntimeRef } from './runtime-ref.js';

/** Validates the argument of `forRootAsync()`, for which Nest would report only a missing dependency. */
export function requireOptionsSource(
  module: string,
  example: string,
  options: { readonly useFactory?: unknown; readonly useClass?: unknown; readonly useExisting?: unknown },
): void {
  const callSite = `${module}.forRootAsync()`;
  requireOptions(options, callSite, `{ useFactory: () => (${example}) }`);
  const { useFactory, useClass, useExisting } = options;
  if (typeof useFactory === 'function' || useClass !== undefined || useExisting !== undefined) return;
  throw optionError(
    callSite,
    `useFactory is ${show(useFactory)}, but must be a function that returns the options, unless ` +
      'useClass or useExisting names a class that does',
  );
}

export function provideRef<T>(token: new () => RuntimeRef<T>): FactoryProvider {
  return {
    provide: token,
    inject: [ModulesContainer],
    useFactory: (modules: ModulesContainer) => {
      const ref = new token();
      ref.slot.customProviders.add({ ref, token, modules });
      return ref;
    },
  };
}

/** Fails the start-up if Nest would create a module's options, and therefore its stores, for each request. */
export function requireSingletonOptions(module: string, options: InjectionToken): FactoryProvider {
  return {
    provide: Symbol(`${module}:singleton-options`),
    inject: [DiscoveryService],
    useFactory: (discovery: DiscoveryService) => ({
      // Nest knows the scope of a provider only after it has resolved all dependencies.
      onModuleInit(): void {
        const providers = discovery.getProviders().filter(({ token }) => token === options);
        if (providers.every((provider) => provider.isDependencyTreeStatic())) return;
        throw new LockOptionsError(
          `${module}.forRootAsync(): the options depend on a request-scoped provider, so each request would open its own stores. ` +
            "Inject only singletons. To separate tenants, put the tenant into the key, as in 'order:<this.tenant>:<orderId>'.",
        );
      },
    }),
  };
}

/** Gives a module that is imported without `forRoot()` the service that the global one exports as `configured`. */
export function forwardService(
  module: string,
  example: string,
  { service, configured, ref }: Record<'service' | 'configured' | 'ref', InjectionToken>,
): FactoryProvider {
  return {
    provide: service,
    inject: [
      { token: configured, optional: true },
      { token: ref, optional: true },
    ],
    useFactory: (found: unknown, runtimeRef: RuntimeRef<unknown> | undefined) => {
      if (!RuntimeRef.isReal(runtimeRef)) {
        throw new LockOptionsError(
          `${module} is imported without options. Import ${module}.forRoot(${example}) once, in the root module. With isGlobal: false, ` +
            'import the module that this call returns wherever you need it.',
        );
      }
      // Nest injects `undefined` for an optional dependency that failed to start. `started()` rejects with its error.
      return found ?? runtimeRef?.started(module);
    },
  };
}
