import { Inject, Injectable, Logger, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { Job } from '../../core/job.js';
import { LockRuntime } from '../../core/lock.runtime.js';
import { locksOf } from '../decorators/lock.metadata.js';
import { KeyClaims, scheduleTrap } from '../jobs/job.checks.js';
import { isScheduled, observeCronJobs } from '../jobs/job.schedule.js';
import { decoratedClasses, type DecoratedClass } from './decorated-classes.js';

const logger = new Logger('LockModule');

/** Looks at every locked method at start, for what could not be known when its class was defined. */
@Injectable()
export class LockExplorer implements OnModuleInit {
  private readonly claims = new KeyClaims();
  private needsTicks = false;

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
  ) {}

  /** @throws LockOptionsError when a method's store is missing or cannot give what it asks, or its options contradict the module's */
  async onModuleInit(): Promise<void> {
    try {
      for (const decorated of decoratedClasses(this.discovery, this.scanner)) this.check(decorated);
    } catch (error) {
      // Nest closes nothing of an application that did not start: the stores' connections would keep the process alive.
      await this.runtime.engine.close(0);
      throw error;
    }
    this.runtime.backend(undefined, 'LockModule').checkMinHold(this.runtime.defaults, 'LockModule');
    if (this.needsTicks) observeCronJobs(this.discovery, this.runtime.jobs);
    this.lookForOthers();
  }

  /** Meant where each is seen by some modules only, a mistake more often. */
  private lookForOthers(): void {
    const runtimes = this.discovery.getProviders().filter(({ token }) => token === LockRuntime);
    // Each of them looks, one warns.
    if (runtimes.length < 2 || (runtimes[0]?.instance as LockRuntime).engine !== this.runtime.engine) return;
    logger.warn(
      `This application configures ${runtimes.length} LockModules, each with a LockService of its own: locks of one do not ` +
        'exclude locks of another, unless their stores are the same backend with the same prefix. For several stores in one module: ' +
        'LockModule.forRoot({ stores: { default: …, other: … } }).',
    );
  }

  private checkJob(job: Job, method: object): void {
    this.runtime.jobs.check(job);
    // Even without @OnOneInstance: the method may override one that has it.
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
        const trap = job === undefined ? scheduleTrap(method, lock, resolved) : undefined;
        // Where locks are one process's own, there are no other instances.
        if (trap !== undefined && !['thread', 'process'].includes(backend.store.guarantees.reach)) logger.warn(trap);
      }
    }
  }
}
