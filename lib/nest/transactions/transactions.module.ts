import { Inject, Module } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { hasMembers, unlessItThrows, type Members } from '../../utils/members.js';
import { followEventPatterns, followEvents } from '../events/follow-events.js';
import { LockLifecycleModule, Startup } from '../lifecycle.module.js';
import { followTransactions } from './follow-transactions.js';

/** Follows the transactions and the events of an application. Locks and idempotency share it. */
@Module({ imports: [DiscoveryModule, LockLifecycleModule] })
export class LockTransactionsModule {
  constructor(
    @Inject(DiscoveryService) discovery: DiscoveryService,
    @Inject(MetadataScanner) scanner: MetadataScanner,
    @Inject(Startup) startup: Startup,
  ) {
    // A microservice reads its handlers before any lifecycle hook.
    for (const { metatype } of discovery.getControllers()) followEventPatterns(metatype?.prototype as Members, scanner);
    followProviders(discovery);
    // A provider can create its client in onModuleInit().
    startup.join({ afterInit: () => followProviders(discovery) });
  }
}

/** Follows each provider as soon as Nest has created it. */
function followProviders(discovery: DiscoveryService): void {
  for (const provider of [...discovery.getProviders(), ...discovery.getControllers()]) {
    const follow = (): void => {
      const instance: unknown = provider.instance;
      if (!hasMembers(instance)) return;
      followEvents(instance);
      followTransactions(instance);
    };
    unlessItThrows(follow);
    // No lifecycle hook runs in a testing module that is only compiled.
    void provider.settlementSignal?.asPromise().then(() => unlessItThrows(follow));
  }
}
