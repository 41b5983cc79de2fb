import { ConfigurableModuleBuilder, Inject, Module, type DynamicModule, type Type } from '@nestjs/common';
import { DiscoveryModule, HttpAdapterHost } from '@nestjs/core';
import { requireOptions } from '../core/options/index.js';
import { LockJobsModule } from '../jobs/nest/jobs.module.js';
import { requireOptionsSource } from '../nest/module-providers.js';
import { DeclaredLocks } from './declared-locks.js';
import { HiddenKeys } from './hidden-keys.js';
import {
  INSPECTOR_SETTINGS,
  readGuards,
  readInspectorOptions,
  readPath,
  type InspectorRoute,
  type LockInspectorModuleAsyncOptions,
  type LockInspectorOptions,
} from './inspector-options.js';
import { inspectorController, routePage } from './inspector.controller.js';
import { InspectorService } from './inspector.service.js';
import { JobHistory } from './job-history.js';
import { JobRequests } from './job-requests.js';
import { LockReleases } from './lock-releases.js';
import { RecentEvents } from './recent-events.js';

const OPTIONS = Symbol('nestjs-distributed-lock:inspector-options');
const CONTROLLER = Symbol('nestjs-distributed-lock:inspector-controller');

const definition = new ConfigurableModuleBuilder<LockInspectorOptions>({
  moduleName: 'LockInspector',
  optionsInjectionToken: OPTIONS,
})
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createLockInspectorOptions')
  .setExtras<Omit<InspectorRoute, 'guard'> & { readonly guard: unknown }>(
    { path: 'locks', guard: undefined, imports: [] },
    (module, { path = 'locks', guard, imports = [] }) => {
      const settings = { provide: INSPECTOR_SETTINGS, inject: [OPTIONS], useFactory: readInspectorOptions };
      const controller = inspectorController(readPath(path), readGuards(guard));
      return {
        ...module,
        // Only older versions of Nest repeat the imports of forRootAsync() in the extras.
        imports: [DiscoveryModule, LockJobsModule, ...(module.imports ?? imports)],
        controllers: [controller],
        providers: [...(module.providers ?? []), settings, { provide: CONTROLLER, useValue: controller }],
      };
    },
  )
  .build();

/** The builder makes every extra option optional, but `guard` is required. */
const ConfigurableModule: Type<object> & {
  forRoot(options: LockInspectorOptions & InspectorRoute): DynamicModule;
  forRootAsync(options: LockInspectorModuleAsyncOptions): DynamicModule;
} = definition.ConfigurableModuleClass;

/**
 * Serves a page on which operators see locks, leaders, jobs and contention, release locks, and operate durable jobs.
 * Import `LockInspectorModule.forRoot({ path: '/locks', guard: OperatorGuard })` in the root module.
 *
 * It lists up to 10,000 locks, 100 elections, 100 jobs of `runJob()`, and 100 unknown jobs that are paused or have
 * failed ticks. It counts up to 200 templates a minute, and a backlog of up to 100 ticks.
 *
 * A refresh lists the store twice, which on Redis is two `SCAN`s of the database, and reads each job and election. Each
 * instance caches the results for at least a second, so more viewers add little load.
 *
 * @experimental It can change in any release.
 */
@Module({
  providers: [InspectorService, LockReleases, JobRequests, DeclaredLocks, HiddenKeys, JobHistory, RecentEvents],
})
export class LockInspectorModule extends ConfigurableModule {
  @Inject(HttpAdapterHost) private readonly host!: HttpAdapterHost;
  @Inject(CONTROLLER) private readonly controller!: Type;

  /**
   * Nest calls this when the HTTP adapter is known, before it registers the routes.
   *
   * @internal
   */
  configure(): void {
    routePage(this.controller, this.host.httpAdapter);
  }

  /**
   * Configures the page.
   *
   * @throws LockOptionsError if `guard` is missing, or an option is invalid
   */
  static override forRoot(options: LockInspectorOptions & InspectorRoute): DynamicModule {
    requireOptions(options, 'LockInspectorModule.forRoot()', "{ path: '/locks', guard: OperatorGuard }");
    return super.forRoot(options);
  }

  /**
   * Configures the page with options from a factory or a class.
   *
   * @throws LockOptionsError as `forRoot()` does
   */
  static override forRootAsync(options: LockInspectorModuleAsyncOptions): DynamicModule {
    requireOptionsSource('LockInspectorModule', '{ showKeys: false }', options);
    return super.forRootAsync(options);
  }
}
