import {
  ConfigurableModuleBuilder,
  Inject,
  Module,
  type BeforeApplicationShutdown,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, HttpAdapterHost, MetadataScanner, ModulesContainer } from '@nestjs/core';
import { LockRuntime } from '../core/lock.runtime.js';
import { enhanceHandlers } from '../nest/handler.enhancers.js';
import { checkIdempotentMethods } from './idempotency.checks.js';
import { readModuleOptions, type IdempotencyModuleOptions } from './idempotency.options.js';
import { IdempotencyRuntime } from './idempotency.runtime.js';
import { IdempotencyService } from './idempotency.service.js';

const definition = new ConfigurableModuleBuilder<IdempotencyModuleOptions>({ moduleName: 'Idempotency' })
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createIdempotencyOptions')
  .setExtras<{ readonly isGlobal?: boolean }>({ isGlobal: true }, (module, { isGlobal = true }) => ({
    ...module,
    global: isGlobal,
  }))
  .build();

/**
 * Enables `@Idempotent()` and `IdempotencyService`. Import `IdempotencyModule.forRoot({ records: redisRecords({ url })
 * })` once, in the root module.
 */
@Module({
  imports: [DiscoveryModule],
  providers: [
    {
      provide: IdempotencyRuntime,
      inject: [definition.MODULE_OPTIONS_TOKEN],
      useFactory: (options: IdempotencyModuleOptions) => new IdempotencyRuntime(readModuleOptions(options)),
    },
    IdempotencyService,
    {
      provide: Symbol('nestjs-distributed-lock:enhancers'),
      inject: [ModulesContainer, HttpAdapterHost],
      useFactory: enhanceHandlers,
    },
  ],
  exports: [IdempotencyRuntime, IdempotencyService],
})
export class IdempotencyModule
  extends definition.ConfigurableModuleClass
  implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown
{
  /** @internal */
  constructor(
    @Inject(IdempotencyRuntime) private readonly runtime: IdempotencyRuntime,
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
  ) {
    super();
  }

  /** Opens the record stores. @throws LockOptionsError for an unsupported use of `@Idempotent()` */
  async onModuleInit(): Promise<void> {
    checkIdempotentMethods(this.discovery, this.scanner, this.runtime);
    // Discovered instead of injected, because LockModule is optional and need not be global.
    for (const { token, instance } of this.discovery.getProviders())
      if (token === LockRuntime && instance instanceof LockRuntime) this.runtime.shareShutdownWith(instance.engine);
    await this.runtime.open();
  }

  // This hook runs before the HTTP server closes, so running handlers can still send their responses.
  beforeApplicationShutdown(): Promise<void> {
    return this.runtime.drain();
  }

  async onApplicationShutdown(): Promise<void> {
    await this.runtime.close();
  }
}
