import { Inject, Logger, Module, type OnModuleInit } from '@nestjs/common';
import { ApplicationConfig, DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import {
  encloseInterceptors,
  isBoundByApplication,
  unmetScopeRequirement,
} from '../interceptors/interceptor-binding.js';
import { restoreLockMetadata } from '../lock-metadata.js';
import { interceptorsOf } from '../nest-internals.js';
import { decoratedClasses } from './decorated-classes.js';

const logger = new Logger('LockModule');

/**
 * Positions `LockInterceptor` on the handlers of an application, and reports where it is missing. Locks and idempotency
 * share it.
 */
@Module({ imports: [DiscoveryModule] })
export class LockInterceptorBindingModule implements OnModuleInit {
  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(ApplicationConfig) private readonly config: ApplicationConfig,
  ) {
    // All decorators have been applied by now, and Nest has not yet read the interceptors of any handler.
    for (const { type, methods } of decoratedClasses(discovery, scanner)) {
      for (const { name, method } of methods) restoreLockMetadata(type.prototype, name, method);
      encloseInterceptors(
        type,
        methods.map(({ method }) => method),
      );
    }
  }

  /**
   * Warns of methods that need a request, unless the application binds the interceptor itself. Who calls them cannot be
   * known.
   */
  onModuleInit(): void {
    const classes = [...decoratedClasses(this.discovery, this.scanner)];
    const targets = classes.flatMap(({ type, methods }) => [type, ...methods.map(({ method }) => method)]);
    if ([...this.config.getGlobalInterceptors(), ...targets.flatMap(interceptorsOf)].some(isBoundByApplication)) return;
    const callSites = classes.flatMap(({ type, methods }) =>
      methods.flatMap(({ name, method }) => unmetScopeRequirement(type.prototype ?? {}, name, method) ?? []),
    );
    for (const callSite of new Set(callSites)) {
      logger.warn(
        `${callSite} needs the current request, but is not a handler. Add @UseInterceptors(LockInterceptor) to the handlers that call it, ` +
          'or set interceptor: true in LockModule. Alternatively, pass the value as an argument.',
      );
    }
  }
}
