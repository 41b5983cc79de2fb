import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import type { Backend } from './core/engine/backend/backend.js';
import { optionError } from './core/options/index.js';
import { LockRuntime } from './core/runtime/lock-runtime.js';
import { JobRunner } from './jobs/job-runner.js';
import { isDispatcher } from './jobs/nest/dispatch-jobs.decorator.js';
import { Job } from './jobs/nest/job.js';
import { refusePlainLocks } from './jobs/nest/plain-locks.js';
import { isScheduled } from './jobs/nest/schedule-internals.js';
import { checkDurability } from './jobs/store-support.js';
import { decoratedClasses, type DecoratedClass } from './nest/discovery/decorated-classes.js';
import { requireSharedStores } from './nest/discovery/shared-stores.js';
import { electionCallSite } from './nest/leaders/leader-election.decorator.js';
import { Startup, type StartupParticipant } from './nest/lifecycle.module.js';
import { Shutdown } from './nest/shutdown.js';
import { locksOf } from './nest/lock-metadata.js';
import { refuseContractHandler } from './nest/method-decorator.js';
import { refuseGrpcStream } from './nest/nest-internals.js';
import { RunOnce } from './nest/run-once.js';
import { LockRuntimeRef } from './nest/runtime-ref.js';

/** Validates decorated methods at start-up, because the module's options are unknown when a class is defined. */
@Injectable()
export class LockExplorer implements OnModuleInit, StartupParticipant {
  private initialTypes: ReadonlySet<unknown> = new Set();
  private readonly durableStores = new Set<Backend>();

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(LockRuntime) private readonly runtime: LockRuntime,
    @Inject(Shutdown) private readonly shutdown: Shutdown,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  beforeInit(): void {
    this.initialTypes = new Set([...decoratedClasses(this.discovery, this.scanner)].map(({ type }) => type));
  }

  @RunOnce()
  onModuleInit(): Promise<void> {
    return this.shutdown.closeOnFailure(async () => {
      requireSharedStores(this.discovery, LockRuntimeRef, 'a key can have two holders');
      for (const decorated of decoratedClasses(this.discovery, this.scanner)) this.check(decorated);
      for (const backend of this.durableStores) if (backend.isOpen) await checkDurability(this.runtime.engine, backend);
    });
  }

  /**
   * Checks the lazy modules that an `onModuleInit()` has loaded. Whether the scheduler sees their jobs depends on the
   * order of the hooks, and it is too late to claim their ticks.
   */
  afterInit(): void {
    for (const decorated of decoratedClasses(this.discovery, this.scanner)) {
      if (this.initialTypes.has(decorated.type)) continue;
      this.check(decorated);
      const { prototype } = decorated.type;
      const late = decorated.methods.find(
        ({ name, method }) =>
          (Job.allOf(prototype, name).length > 0 || isDispatcher(prototype, name)) && isScheduled(method),
      );
      if (late === undefined) continue;
      throw optionError(
        `The job ${decorated.type.name}.${late.name}`,
        'its module was loaded during onModuleInit(), so it would run on every instance, or on none. Import the module instead, or load it before init()',
      );
    }
  }

  private check({ type, methods, election, registrations }: DecoratedClass): void {
    if (election !== undefined && registrations.length === 0) {
      throw optionError(
        electionCallSite(election, type),
        'the class is not a provider, and a guard, pipe, interceptor, filter or middleware cannot lead. Move the decorator and its hooks to a provider',
      );
    }
    for (const { name, method } of methods) {
      const jobs = Job.allOf(type.prototype, name);
      for (const job of jobs) {
        refuseContractHandler(type.prototype, name, method, `The job ${job.name}`);
        const backend = JobRunner.of(this.runtime).check(job);
        if (job.durable !== undefined && this.runtime.defaults.enabled) this.durableStores.add(backend);
      }
      const locks = locksOf(method).map((lock) => {
        refuseGrpcStream(method, lock.callSite);
        const resolved = this.runtime.resolve(lock.options, lock.callSite);
        this.runtime.backendFor(resolved, lock.callSite);
        return { ...lock, resolved };
      });
      if (jobs.length === 0 && isScheduled(method) && !isDispatcher(type.prototype, name))
        refusePlainLocks(`${type.name}.${name}`, locks, this.runtime.engine.label);
    }
  }
}
