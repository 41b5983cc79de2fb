import { Inject, Injectable, Logger, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { ResolvedLockOptions } from '../../core/options/index.js';
import { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { isScheduled } from '../jobs/schedule-internals.js';
import { Shutdown } from '../lifecycle.module.js';
import { locksOf, type LockMetadata } from '../lock-metadata.js';
import { refuseContractHandler } from '../method-decorator.js';
import { refuseGrpcStream } from '../nest-internals.js';
import { RunOnce } from '../run-once.js';
import { LockRuntimeRef } from '../runtime-ref.js';
import { decoratedClasses, type DecoratedClass } from './decorated-classes.js';
import { requireSharedStores } from './shared-stores.js';

const logger = new Logger('LockModule');

/**
 * Validates decorated methods at start-up against the module's configuration, which is unknown when a class is defined.
 */
@Injectable()
export class LockExplorer implements OnModuleInit {
  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
    @Inject(Shutdown) private readonly shutdown: Shutdown,
  ) {}

  /**
   * @throws LockOptionsError if a method's store is missing or does not support its options, or if its options conflict
   *   with the module's defaults, or if another `LockModule` has different stores
   */
  @RunOnce()
  async onModuleInit(): Promise<void> {
    try {
      requireSharedStores(this.discovery, LockRuntimeRef, 'a key can have two holders');
      for (const decorated of decoratedClasses(this.discovery, this.scanner)) this.check(decorated);
    } catch (error) {
      // Nest does not close an application that failed to start, and open connections would keep the process alive.
      await this.shutdown.closeAtOnce();
      throw error;
    }
  }

  private check({ type, methods }: DecoratedClass): void {
    for (const { name, method, jobs } of methods) {
      for (const job of jobs) {
        refuseContractHandler(type.prototype, name, method, `The job ${job.name}`);
        this.runtime.jobs.check(job);
      }
      for (const lock of locksOf(method)) {
        const { options, callSite } = lock;
        refuseGrpcStream(method, callSite);
        const resolved = this.runtime.resolve(options, callSite);
        const backend = this.runtime.backendFor(resolved, callSite);
        const warning = jobs.length === 0 ? scheduledLockWarning(name, method, lock, resolved) : undefined;
        // A process-local store has no other instances that could repeat the job.
        if (warning !== undefined && !['thread', 'process'].includes(backend.store.guarantees.reach))
          logger.warn(warning);
      }
    }
  }
}

/** Returns a warning if a scheduled method has a plain lock that lets it run more than once per tick. */
function scheduledLockWarning(
  name: string,
  method: object,
  { callSite, options }: LockMetadata,
  { wait, minHold }: ResolvedLockOptions,
): string | undefined {
  if (!isScheduled(method) || minHold > 0) return undefined;
  const why =
    wait > 0
      ? 'each instance waits for its turn, then runs the job again'
      : 'instances that start late run the job again';
  // The default key, Class.method, can be that of another application's job. The lock's key alone can be shared too.
  const key = [options.template ?? 'my-app', name].flat().join(':');
  return (
    `${callSite} is scheduled: ${why}. For one run per tick, add @OnOneInstance('${key}') above the lock, and keep the lock, so that runs do not overlap. ` +
    "No other job on the store may have that key, in any application. If the lock's key differs between instances, the job's key must too, as with <this.region>."
  );
}
