import {
  ConfigurableModuleBuilder,
  Inject,
  Logger,
  Module,
  type BeforeApplicationShutdown,
  type OnApplicationShutdown,
  type OnModuleInit,
} from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { readModuleOptions, type IdempotencyModuleOptions, type IdempotencySettings } from './idempotency.options.js';
import { IDEMPOTENCY_SETTINGS, IdempotencyService } from './idempotency.service.js';
import { checkTemplates } from './idempotency.templates.js';

const definition = new ConfigurableModuleBuilder<IdempotencyModuleOptions>({ moduleName: 'Idempotency' })
  .setClassMethodName('forRoot')
  .setFactoryMethodName('createIdempotencyOptions')
  .setExtras<{ readonly isGlobal?: boolean }>({ isGlobal: true }, (module, { isGlobal = true }) => ({
    ...module,
    global: isGlobal,
  }))
  .build();

/** Gives an application its idempotency records: `IdempotencyModule.forRoot({ records: redisRecords({ url }) })`, once, in the root module. */
@Module({
  imports: [DiscoveryModule],
  providers: [
    { provide: IDEMPOTENCY_SETTINGS, inject: [definition.MODULE_OPTIONS_TOKEN], useFactory: readModuleOptions },
    IdempotencyService,
  ],
  exports: [IdempotencyService],
})
export class IdempotencyModule
  extends definition.ConfigurableModuleClass
  implements OnModuleInit, BeforeApplicationShutdown, OnApplicationShutdown
{
  /** @internal */
  constructor(
    @Inject(IDEMPOTENCY_SETTINGS) private readonly settings: IdempotencySettings,
    @Inject(IdempotencyService) private readonly service: IdempotencyService,
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
  ) {
    super();
  }

  /** @throws LockOptionsError when two methods share their key; what a store of records throws that cannot be opened */
  async onModuleInit(): Promise<void> {
    checkTemplates(this.discovery, this.scanner);
    const logger = new Logger('IdempotencyModule');
    const stores = [...this.settings.records.values()];
    for (const records of stores) records.onWarning = (warning) => logger.warn(warning);
    await Promise.all(stores.map((records) => records.open()));
  }

  // While the application still serves the requests whose bodies run.
  beforeApplicationShutdown(): Promise<void> {
    return this.service.drain(this.settings.shutdownTimeout);
  }

  async onApplicationShutdown(): Promise<void> {
    await Promise.all([...this.settings.records.values()].map((records) => records.close()));
  }
}
