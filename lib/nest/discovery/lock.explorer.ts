import { Inject, Injectable, Logger, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { Job } from '../../core/job.js';
import { LockRuntime } from '../../core/lock.runtime.js';
import { locksOf } from '../metadata/lock.metadata.js';
import { KeyClaims, scheduledLockWarning } from '../jobs/job.checks.js';
import { isScheduled, observeCronJobs } from '../jobs/job.schedule.js';
import { decoratedClasses, type DecoratedClass } from './decorated-classes.js';

const logger = new Logger('LockModule');

/**
 * Validates decorated methods at start-up against the module's configuration, which is unknown when a class is defined.
 */
@Injectable()
export class LockExplorer implements OnModuleInit {
  private readonly claims = new KeyClaims();
  private needsTicks = false;

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
  ) {}

  /**
   * @throws LockOptionsError if a method's store is missing or does not support its options, or if its options conflict
   *   with the module's defaults
   */
  async onModuleInit(): Promise<void> {
    try {
      for (const decorated of decoratedClasses(this.discovery, this.scanner)) this.check(decorated);
    } catch (error) {
      // Nest does not close an application that failed to start, and open connections would keep the process alive.
      await this.runtime.engine.close(0);
      throw error;
    }
    this.runtime.backend(undefined, 'LockModule').checkMinHold(this.runtime.defaults, 'LockModule');
    if (this.needsTicks) observeCronJobs(this.discovery, this.runtime.jobs);
    this.warnOfMultipleModules();
  }

  /** Warns about several `LockModule`s in one application. That can be deliberate, but is more often a mistake. */
  private warnOfMultipleModules(): void {
    const runtimes = this.discovery.getProviders().filter(({ token }) => token === LockRuntime);
    // Every module runs this check, but only the first one warns.
    if (runtimes.length < 2 || (runtimes[0]?.instance as LockRuntime).engine !== this.runtime.engine) return;
    logger.warn(
      `This application configures ${runtimes.length} LockModules, each with its own LockService: locks of one do not ` +
        'exclude locks of another, unless their stores are the same backend with the same prefix. To use several stores, configure one module: ' +
        'LockModule.forRoot({ stores: { default: …, other: … } }).',
    );
  }

  private checkJob(job: Job, method: object): void {
    this.runtime.jobs.check(job);
    // Also without @OnOneInstance, because the method may override one that has it.
    this.needsTicks = true;
    if (job.onOneInstance === undefined || isScheduled(method)) return;
    logger.warn(
      `@OnOneInstance() on ${job.name} has no @Cron(), @Interval() or @Timeout(), so there is no tick to claim: every call runs, ` +
        'unless it overlaps another. Move the decorator to the scheduled method, or use LockService.runJob().',
    );
  }

  private check({ type, election, methods }: DecoratedClass): void {
    if (election !== undefined) this.claims.claim(election.key, `@LeaderElection("${election.key}")`);
    for (const { name, method, job } of methods) {
      if (job !== undefined) {
        this.claims.claimJob(type, name, job);
        this.checkJob(job, method);
      }
      for (const lock of locksOf(method)) {
        const { options, place } = lock;
        const resolved = this.runtime.resolve(options, place);
        const backend = this.runtime.backendFor(resolved, place);
        const warning = job === undefined ? scheduledLockWarning(method, lock, resolved) : undefined;
        // A process-local store has no other instances that could repeat the job.
        if (warning !== undefined && !['thread', 'process'].includes(backend.store.guarantees.reach))
          logger.warn(warning);
      }
    }
  }
}
