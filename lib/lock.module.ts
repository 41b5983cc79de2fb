import {
  ConfigurableModuleBuilder,
  Inject,
  Logger,
  Module,
  type BeforeApplicationShutdown,
  type DynamicModule,
  type OnApplicationShutdown,
} from '@nestjs/common';
import { DiscoveryModule, HttpAdapterHost, ModulesContainer } from '@nestjs/core';
import { LockRuntime } from './core/lock.runtime.js';
import { optionError, requireOptions, rules, show, durationUnitWarnings } from './core/options/index.js';
import { resolveModuleOptions, type LockModuleOptions, type ResolvedModuleOptions } from './lock-module.options.js';
import { LockService } from './lock.service.js';
import { startRuntime } from './lock.startup.js';
import { LockExplorer } from './nest/discovery/lock.explorer.js';
import { enhanceHandlers } from './nest/handler.enhancers.js';
import { LOCK_HANDLING, type LockHandling } from './nest/interceptors/lock.handling.js';
import { LockInterceptor } from './nest/interceptors/lock.interceptor.js';
import { LockScope } from './nest/interceptors/lock.scope.js';
import { LeaderElections } from './nest/leaders/leader.elections.js';
import { LockShutdownModule } from './nest/leaders/shutdown-notice.js';
import { otherCopies } from './nest/other-copies.js';

const logger = new Logger('LockModule');
const RESOLVED_OPTIONS = Symbol('nestjs-distributed-lock:options');

/** Options that shape the module itself. With `forRootAsync()`, set them next to `useFactory`. */
export interface LockModuleExtras {
  /** Whether the module is global, so that other modules can use locks without importing it. Default `true`. */
  readonly isGlobal?: boolean;
  /**
   * Whether {@link LockInterceptor} wraps every handler, so that services can use `<ctx.…>` keys and `abortOnDisconnect`. This slows
   * every request. Lock errors are converted without it. Default: only if a provider of the application uses one of these features.
   */
  readonly interceptor?: boolean | undefined;
}

/** The interface of a class passed as `useClass` or `useExisting` to `LockModule.forRootAsync()`. */
export interface LockOptionsFactory {
  createLockOptions(): LockModuleOptions | Promise<LockModuleOptions>;
}

const definition = new ConfigurableModuleBuilder<LockModuleOptions>({ moduleName: 'Lock' })
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createLockOptions')
  .setExtras<LockModuleExtras>(
    // Nest recognizes an extra by its key in these defaults.
    { isGlobal: true, interceptor: undefined },
    (module, { isGlobal = true, interceptor }) => {
      const others = otherCopies(LockService, LockRuntime);
      const enhancers = {
        provide: Symbol('nestjs-distributed-lock:enhancers'),
        inject: [ModulesContainer, HttpAdapterHost, LOCK_HANDLING],
        useFactory: (modules: ModulesContainer, http: HttpAdapterHost, handling: LockHandling) => {
          rules.optional(rules.bool)(interceptor, 'interceptor', 'LockModule');
          enhanceHandlers(modules, http, { handling, interceptor });
        },
      };
      return {
        ...module,
        global: isGlobal,
        providers: [...(module.providers ?? []), ...others, enhancers],
        exports: others.map(({ provide }) => provide),
      };
    },
  )
  .build();

/** The injection token of the module's options, for tests that replace them: `.overrideProvider(LOCK_MODULE_OPTIONS)`. */
export const LOCK_MODULE_OPTIONS: string | symbol = definition.MODULE_OPTIONS_TOKEN;

/**
 * Provides `LockService` and enables the lock decorators. Import `LockModule.forRoot({ store })` once, in the root
 * module.
 *
 * The module opens its stores before any provider that uses them starts. On shutdown, it waits up to `shutdownTimeout`
 * for running callbacks, releases their locks, and closes the stores.
 */
@Module({
  imports: [DiscoveryModule, LockShutdownModule],
  providers: [
    {
      provide: RESOLVED_OPTIONS,
      inject: [definition.MODULE_OPTIONS_TOKEN],
      useFactory: (options: LockModuleOptions) => {
        const resolved = resolveModuleOptions(options);
        for (const warning of durationUnitWarnings(options, 'LockModule')) logger.warn(warning);
        return resolved;
      },
    },
    {
      provide: LockRuntime,
      inject: [RESOLVED_OPTIONS],
      useFactory: (options: ResolvedModuleOptions) => startRuntime(options, logger),
    },
    {
      provide: LockService,
      inject: [LockRuntime],
      useFactory: (runtime: LockRuntime) => new LockService(runtime),
    },
    {
      provide: LOCK_HANDLING,
      inject: [RESOLVED_OPTIONS],
      useFactory: ({ handling, defaults }: ResolvedModuleOptions) => {
        // Both options read the request, even for a method that continues after the response has been sent.
        if (typeof defaults.onContended === 'function' || handling.abortOnDisconnect) LockScope.retainContexts();
        return handling;
      },
    },
    LockInterceptor,
    LockExplorer,
    LeaderElections,
  ],
  exports: [LockService, LockRuntime, LOCK_HANDLING, LockInterceptor],
})
export class LockModule
  extends definition.ConfigurableModuleClass
  implements BeforeApplicationShutdown, OnApplicationShutdown
{
  constructor(
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
    @Inject(RESOLVED_OPTIONS) private readonly options: ResolvedModuleOptions,
  ) {
    super();
  }

  /**
   * Configures the module with static options. Their values are validated when the application starts.
   *
   * @throws LockOptionsError if `options` is not an object
   */
  static override forRoot(options: typeof definition.OPTIONS_TYPE): DynamicModule {
    requireOptions(options, 'LockModule.forRoot()', '{ store: memoryStore() }');
    return super.forRoot(options);
  }

  /**
   * Configures the module with options from a factory, which can inject providers such as `ConfigService`.
   *
   * @throws LockOptionsError if none of `useFactory`, `useClass` and `useExisting` is set
   */
  static override forRootAsync(options: typeof definition.ASYNC_OPTIONS_TYPE): DynamicModule {
    requireOptions(options, 'LockModule.forRootAsync()', '{ useFactory: () => ({ store: memoryStore() }) }');
    const { useFactory, useClass, useExisting } = options;
    if (typeof useFactory !== 'function' && useClass === undefined && useExisting === undefined) {
      throw optionError(
        'LockModule.forRootAsync()',
        `useFactory is ${show(useFactory)}, but must be a function that returns the options, unless ` +
          'useClass or useExisting names a class that does',
      );
    }
    return super.forRootAsync(options);
  }

  // Drains in this hook, because the application is still serving the requests that hold locks.
  beforeApplicationShutdown(): Promise<void> {
    return this.runtime.engine.drain(this.options.shutdownTimeout);
  }

  onApplicationShutdown(): Promise<void> {
    return this.runtime.engine.close(0);
  }
}
