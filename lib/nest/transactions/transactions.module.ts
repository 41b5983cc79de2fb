import { Inject, Module } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService } from '@nestjs/core';
import { LockLifecycleModule, Startup } from '../lifecycle.module.js';
import { followProviders } from './follow-transactions.js';

/** Follows the transactions of an application's database libraries. Locks and idempotency share it. */
@Module({ imports: [DiscoveryModule, LockLifecycleModule] })
export class LockTransactionsModule {
  constructor(@Inject(DiscoveryService) discovery: DiscoveryService, @Inject(Startup) startup: Startup) {
    const follow = (): void => followProviders(discovery);
    follow();
    // A provider can create its client in onModuleInit().
    startup.join({ afterInit: follow });
  }
}
