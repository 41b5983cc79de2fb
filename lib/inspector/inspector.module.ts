import { ConfigurableModuleBuilder, Inject, Logger, Module, type DynamicModule, type Type } from '@nestjs/common';
import { DiscoveryModule, HttpAdapterHost } from '@nestjs/core';
import { requireOptions } from '../core/options/index.js';
import { LockJobsModule } from '../nest/discovery/jobs.module.js';
import { requireOptionsSource } from '../nest/module-providers.js';
import { DeclaredLocks } from './declared-locks.js';
import {
  INSPECTOR_SETTINGS,
  readGuards,
  readInspectorOptions,
  readPath,
  requireGuard,
  type InspectorRoute,
  type LockInspectorModuleAsyncOptions,
  type LockInspectorOptions,
} from './inspector-options.js';
import { inspectorController, routePage } from './inspector.controller.js';
import { InspectorService } from './inspector.service.js';
import { JobHistory } from './job-history.js';
import { RecentEvents } from './recent-events.js';

const logger = new Logger('LockInspector');

const OPTIONS = Symbol('nestjs-distributed-lock:inspector-options');
const CONTROLLER = Symbol('nestjs-distributed-lock:inspector-controller');

const definition = new ConfigurableModuleBuilder<LockInspectorOptions>({
  moduleName: 'LockInspector',
  optionsInjectionToken: OPTIONS,
})
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createLockInspectorOptions')
  .setExtras<InspectorRoute>(
    { path: 'locks', guard: undefined, imports: [] },
    (module, { path = 'locks', guard, imports = [] }) => {
      const at = readPath(path);
      const guards = readGuards(guard);
      const settings = {
        provide: INSPECTOR_SETTINGS,
        inject: [OPTIONS],
        useFactory: (options: unknown) => {
          requireGuard(guards);
          if (guards.length === 0) logger.warn(`/${at} has no guard: anyone who can reach it can release locks.`);
          return readInspectorOptions(options);
        },
      };
      const controller = inspectorController(at, guards);
      return {
        ...module,
        // Nest puts the imports of forRootAsync() in the module. Only its older versions repeat them in the extras.
        imports: [DiscoveryModule, LockJobsModule, ...(module.imports ?? imports)],
        controllers: [controller],
        providers: [...(module.providers ?? []), settings, { provide: CONTROLLER, useValue: controller }],
      };
    },
  )
  .build();

/**
 * Serves a page on which operators see held locks, leaders, jobs and recent contention, and can force-release a lock.
 * Import `LockInspectorModule.forRoot({ path: '/locks', guard: OperatorGuard })` in the root module.
 *
 * @experimental It can change in any release.
 */
@Module({ providers: [InspectorService, DeclaredLocks, JobHistory, RecentEvents] })
export class LockInspectorModule extends definition.ConfigurableModuleClass {
  @Inject(HttpAdapterHost) private readonly host!: HttpAdapterHost;
  @Inject(CONTROLLER) private readonly controller!: Type;

  /**
   * Nest calls this when the HTTP adapter is known, and before it registers the routes.
   *
   * @internal
   */
  configure(): void {
    routePage(this.controller, this.host.httpAdapter);
  }

  /**
   * Configures the page.
   *
   * @throws LockOptionsError when `path` or `guard` is invalid; at start-up, when another option is invalid or there is
   * no guard in production
   */
  static override forRoot(options: LockInspectorOptions & InspectorRoute): DynamicModule {
    requireOptions(options, 'LockInspectorModule.forRoot()', "{ path: '/locks', guard: OperatorGuard }");
    return super.forRoot(options);
  }

  /**
   * Configures the page with options from a factory, which can inject providers such as `ConfigService`.
   *
   * @throws LockOptionsError if none of `useFactory`, `useClass` and `useExisting` is set, and for the same options as
   * `forRoot()`
   */
  static override forRootAsync(options: LockInspectorModuleAsyncOptions): DynamicModule {
    requireOptionsSource('LockInspectorModule', '{ showKeys: false }', options);
    return super.forRootAsync(options);
  }
}
