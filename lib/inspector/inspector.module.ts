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
        // Nest puts the imports of forRootAsync() in the module. Only its older versions repeat them in the extras.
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
 * Serves a page on which operators see held locks, leaders, jobs and recent contention, and can force-release a lock,
 * and pause, resume or rerun a durable job. Import
 * `LockInspectorModule.forRoot({ path: '/locks', guard: OperatorGuard })` in the root module. It works on Express,
 * Fastify and `@nestjs/platform-node`.
 *
 * The page lists up to 10,000 locks, 100 at a time. A search prefix can end with `*`. If the store cannot list its
 * keys, as with Redlock, enter a complete key. A key with invisible characters is shown as a JSON string, and any key
 * can be typed in that form. If a refresh fails, the last rows stay in grey, and cannot be released.
 *
 * It lists the jobs that the serving instance schedules, up to 100 jobs of `runJob()`, up to 100 others of the selected
 * store that are paused or have failed ticks, and up to 100 elections of `campaign()`. The claim of a job cannot be
 * released. A backlog is counted up to 100 ticks, and is only a minimum if the instance does not know the job's
 * schedule. Locks whose template is missing, hidden, or beyond the first 200 in a minute are counted as "Other locks".
 *
 * A refresh lists the store twice, which on Redis is two `SCAN`s of the database, and reads the state of each durable
 * job. Each instance caches the results for at least a second, so more viewers add little load.
 *
 * A release has the effects of `LockService.forceRelease()`, but evicts only the holders that its row showed.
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
   * @throws LockOptionsError when `path` is invalid, or `guard` is missing or invalid; at start-up, when another option
   * is invalid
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
