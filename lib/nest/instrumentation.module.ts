import { Inject, Module, type OnApplicationShutdown } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { escapingLogger } from '../core/escaping-logger.js';
import { followPostgresJs, followProvider, watchDrivers, watchedDrivers } from '../instrumentation/index.js';
import { hasMembers, unlessItThrows, type Members } from '../utils/members.js';
import { followEventPatterns } from './events/event-patterns.js';
import { LockLifecycleModule, Startup } from './lifecycle.module.js';

const logger = escapingLogger('LockModule');

/** Follows the transactions and the events of an application. */
@Module({ imports: [DiscoveryModule, LockLifecycleModule] })
export class LockInstrumentationModule implements OnApplicationShutdown {
  private stopFollowing: (() => void) | undefined;

  constructor(
    @Inject(DiscoveryService) discovery: DiscoveryService,
    @Inject(MetadataScanner) scanner: MetadataScanner,
    @Inject(Startup) startup: Startup,
  ) {
    // A microservice reads its handlers before any lifecycle hook.
    for (const { metatype } of discovery.getControllers()) followEventPatterns(metatype?.prototype as Members, scanner);
    watchDrivers();
    followProviders(discovery);
    startup.join({
      beforeInit: () => void (this.stopFollowing ??= followPostgresJs()),
      // A provider can create its client in onModuleInit().
      afterInit() {
        watchDrivers();
        followProviders(discovery);
        const drivers =
          [...watchedDrivers].join(', ') ||
          'none. It finds pg, mysql2 and mongodb if they are loaded by now, and not bundled';
        logger.log(`The database drivers whose transactions the module watches: ${drivers}.`);
      },
    });
  }

  onApplicationShutdown(): void {
    this.stopFollowing?.();
    this.stopFollowing = undefined;
  }
}

function followProviders(discovery: DiscoveryService): void {
  for (const provider of [...discovery.getProviders(), ...discovery.getControllers()]) {
    const follow = (): void => {
      const instance: unknown = provider.instance;
      if (hasMembers(instance)) followProvider(instance);
    };
    unlessItThrows(follow);
    // No lifecycle hook runs in a testing module that is only compiled.
    void provider.settlementSignal?.asPromise().then(() => unlessItThrows(follow));
  }
}
