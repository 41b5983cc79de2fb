import {
  ConfigurableModuleBuilder,
  Inject,
  Injectable,
  Module,
  type OnModuleInit,
  type Provider,
} from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { LockInterceptorBindingModule } from '../nest/discovery/interceptor-binding.module.js';
import { LockLifecycleModule, Shutdown, Startup, type StartupParticipant } from '../nest/lifecycle.module.js';
import { forwardService, requireSingletonOptions } from '../nest/runtime-ref.js';
import { checkIdempotentMethods } from './idempotency-checks.js';
import { readModuleOptions, type IdempotencyModuleOptions } from './idempotency-options.js';
import { IdempotencyRuntime, IdempotencyRuntimeRef } from './idempotency-runtime.js';
import { IdempotencyService } from './idempotency.service.js';

// A string, because Nest 12 cannot report a dependency cycle through a symbol.
const CONFIGURED_SERVICE = 'IdempotencyService of IdempotencyModule.forRoot()';

const definition = new ConfigurableModuleBuilder<IdempotencyModuleOptions>({ moduleName: 'Idempotency' })
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createIdempotencyOptions')
  .setExtras<{ readonly isGlobal?: boolean }>({ isGlobal: true }, (module, { isGlobal = true }) => ({
    ...module,
    global: isGlobal,
    imports: [...(module.imports ?? []), DiscoveryModule, LockLifecycleModule, LockInterceptorBindingModule],
    providers: [...(module.providers ?? []), ...configuredProviders()],
    exports: [CONFIGURED_SERVICE, IdempotencyRuntimeRef],
  }))
  .build();

@Injectable()
class IdempotencyStartup implements OnModuleInit, StartupParticipant {
  constructor(
    @Inject(IdempotencyRuntime) private readonly runtime: IdempotencyRuntime,
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  /** Opens the record stores. */
  async onModuleInit(): Promise<void> {
    await this.runtime.open();
  }

  /** @throws LockOptionsError for an unsupported use of `@Idempotent()` */
  afterInit(): void {
    checkIdempotentMethods(this.discovery, this.scanner, this.runtime);
  }
}

function configuredProviders(): Provider[] {
  return [
    { provide: IdempotencyRuntimeRef, useFactory: () => new IdempotencyRuntimeRef() },
    {
      provide: IdempotencyRuntime,
      inject: [definition.MODULE_OPTIONS_TOKEN, IdempotencyRuntimeRef, Shutdown],
      useFactory: (options: IdempotencyModuleOptions, ref: IdempotencyRuntimeRef, shutdown: Shutdown) =>
        ref.start(() => {
          const runtime = new IdempotencyRuntime(readModuleOptions(options));
          shutdown.join({ begin: () => runtime.beginShutdown(), close: () => runtime.close() });
          return runtime;
        }),
    },
    { provide: CONFIGURED_SERVICE, useClass: IdempotencyService },
    // Replaces the provider of the module without options.
    { provide: IdempotencyService, useExisting: CONFIGURED_SERVICE },
    requireSingletonOptions('IdempotencyModule', definition.MODULE_OPTIONS_TOKEN),
    IdempotencyStartup,
  ];
}

/**
 * Enables `@Idempotent()` and `IdempotencyService`. Import `IdempotencyModule.forRoot({ records: redisRecords({ url })
 * })` once, in the root module.
 */
@Module({
  providers: [
    forwardService('IdempotencyModule', '{ records }', {
      service: IdempotencyService,
      configured: CONFIGURED_SERVICE,
      ref: IdempotencyRuntimeRef,
    }),
  ],
  exports: [IdempotencyService],
})
export class IdempotencyModule extends definition.ConfigurableModuleClass {}
