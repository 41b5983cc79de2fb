import { ConfigurableModuleBuilder, Module, type DynamicModule, type Provider } from '@nestjs/common';
import { APP_INTERCEPTOR, DiscoveryModule } from '@nestjs/core';
import type { AnyNamedStore } from './core/engine/backend/named-store.js';
import { escapingLogger } from './core/escaping-logger.js';
import { requireOptions, rules } from './core/options/index.js';
import { LockRuntime } from './core/runtime/lock-runtime.js';
import { JobRunner } from './jobs/job-runner.js';
import { InstanceStatus } from './jobs/nest/instance-status.js';
import { LockJobsModule } from './jobs/nest/jobs.module.js';
import { LockExplorer } from './lock-explorer.js';
import {
  resolveModuleOptions,
  type LockModuleAsyncOptions,
  type LockModuleExtras,
  type LockModuleOptions,
} from './lock-module-options.js';
import { participantOf, startRuntime } from './lock-startup.js';
import { LockService } from './lock.service.js';
import { InterceptorBinder, LockInterceptorBindingModule } from './nest/discovery/interceptor-binding.module.js';
import { Instrumenter, LockInstrumentationModule } from './nest/instrumentation.module.js';
import { LockInterceptor } from './nest/interceptors/lock.interceptor.js';
import { LazyModules } from './nest/leaders/lazy-modules.js';
import { LeaderElections } from './nest/leaders/leader-elections.js';
import { LockLifecycleModule } from './nest/lifecycle.module.js';
import { forwardService, provideRef, requireOptionsSource, requireSingletonOptions } from './nest/module-providers.js';
import { LockRuntimeRef } from './nest/runtime-ref.js';
import { Shutdown } from './nest/shutdown.js';

const logger = escapingLogger('LockModule');
// A string, because Nest 12 cannot report a dependency cycle through a symbol.
const CONFIGURED_SERVICE = 'LockService of LockModule.forRoot()';

const definition = new ConfigurableModuleBuilder<LockModuleOptions>({ moduleName: 'Lock' })
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createLockOptions')
  .setExtras<LockModuleExtras>(
    // Nest recognizes an extra by its key in these defaults.
    { isGlobal: true, interceptor: false },
    (module, { isGlobal = true, interceptor = false }) => {
      rules.bool(interceptor, 'interceptor', 'LockModule');
      return {
        ...module,
        global: isGlobal,
        imports: [
          ...(module.imports ?? []),
          DiscoveryModule,
          LockLifecycleModule,
          LockInterceptorBindingModule,
          LockJobsModule,
          LockInstrumentationModule,
        ],
        providers: [
          ...(module.providers ?? []),
          ...configuredProviders(),
          ...(interceptor ? [{ provide: APP_INTERCEPTOR, useClass: LockInterceptor }] : []),
        ],
        exports: [CONFIGURED_SERVICE, LockRuntimeRef],
      };
    },
  )
  .build();

/** The injection token of the module's options, for `overrideProvider()` in tests. */
export const LOCK_MODULE_OPTIONS: string | symbol = definition.MODULE_OPTIONS_TOKEN;

function configuredProviders(): Provider[] {
  return [
    provideRef(LockRuntimeRef),
    {
      provide: LockRuntime,
      // LazyModules can refuse the module, and must do so before a store is open.
      inject: [
        LOCK_MODULE_OPTIONS,
        LockRuntimeRef,
        Shutdown,
        InterceptorBinder,
        InstanceStatus,
        Instrumenter,
        LazyModules,
      ],
      useFactory: (...args: Parameters<typeof start>) => args[1].start(() => start(...args)),
    },
    {
      provide: CONFIGURED_SERVICE,
      inject: [LockRuntime],
      useFactory: (runtime: LockRuntime) => new LockService(runtime),
    },
    // Replaces the provider of the module without options.
    { provide: LockService, useExisting: CONFIGURED_SERVICE },
    requireSingletonOptions('LockModule', LOCK_MODULE_OPTIONS),
    LockExplorer,
    LazyModules,
    LeaderElections,
  ];
}

async function start(
  given: LockModuleOptions,
  ref: LockRuntimeRef,
  shutdown: Shutdown,
  binder: InterceptorBinder,
  status: InstanceStatus,
  instrumenter: Instrumenter,
): Promise<LockRuntime> {
  const options = resolveModuleOptions(given);
  ref.abortOnDisconnect = options.abortOnDisconnect;
  if (options.abortOnDisconnect) binder.enableAbortOnDisconnect();
  if (options.instrument) ref.onClose = instrumenter.install();
  const runtime = await startRuntime(options, logger);
  JobRunner.of(runtime).headStart.state = () => status.state;
  if (!options.independent && options.defaults.enabled) ref.sharedStores = storesByName(runtime);
  const participant = participantOf(runtime, options, logger, 'LockModule');
  shutdown.join({ ...participant, close: () => participant.close().finally(() => ref.close()) });
  return runtime;
}

/** The default store is also listed as `default`, because modules can give it different names. */
function storesByName({ engine, defaults }: LockRuntime): Map<string, AnyNamedStore> {
  const stores = new Map(engine.stores.map(({ name }) => [name, engine.backend(name, 'LockModule')]));
  return stores.set('default', engine.backend(defaults.store, 'LockModule'));
}

/**
 * Provides `LockService` and enables the lock decorators. Import `LockModule.forRoot({ store })` once, in the root
 * module. Feature modules need not import it, but may import `LockModule` without options.
 *
 * The stores open before any provider that injects `LockService` is created, and close after the application's last
 * hook.
 */
@Module({
  providers: [
    forwardService('LockModule', '{ store }', {
      service: LockService,
      configured: CONFIGURED_SERVICE,
      ref: LockRuntimeRef,
    }),
  ],
  exports: [LockService],
})
export class LockModule extends definition.ConfigurableModuleClass {
  /** Configures the module with static options, which are validated when the application starts. */
  static override forRoot(options: LockModuleOptions & LockModuleExtras): DynamicModule {
    requireOptions(options, 'LockModule.forRoot()', '{ store: redisStore({ url }) }');
    return super.forRoot(options);
  }

  /**
   * Configures the module with options from a factory, which can inject singletons such as `ConfigService`.
   *
   * The factory must not call a locked method, or inject a provider that injects `LockService`. That is a circular
   * dependency, for which Nest 10 and 11 print no error.
   */
  static override forRootAsync(options: LockModuleAsyncOptions): DynamicModule {
    requireOptionsSource('LockModule', '{ store: redisStore({ url }) }', options);
    return super.forRootAsync(options);
  }
}
