import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { hostname } from 'node:os';
import { EXCLUSIVE } from '../../core/contract/index.js';
import { optionError, type ResolvedLockOptions } from '../../core/options/index.js';
import { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { isScheduled } from '../jobs/schedule-internals.js';
import { electionCallSite } from '../leaders/leader-election.decorator.js';
import { Shutdown, Startup, type StartupParticipant } from '../lifecycle.module.js';
import { locksOf, type LockMetadata } from '../lock-metadata.js';
import { refuseContractHandler } from '../method-decorator.js';
import { refuseGrpcStream } from '../nest-internals.js';
import { RunOnce } from '../run-once.js';
import { LockRuntimeRef } from '../runtime-ref.js';
import { decoratedClasses, type DecoratedClass } from './decorated-classes.js';
import { requireSharedStores } from './shared-stores.js';

/**
 * Validates decorated methods at start-up against the module's configuration, which is unknown when a class is defined.
 */
@Injectable()
export class LockExplorer implements OnModuleInit, StartupParticipant {
  private initialTypes: ReadonlySet<unknown> = new Set();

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

  /**
   * @throws LockOptionsError if a method's store is missing or does not support its options, or if its options conflict
   *   with the module's defaults, if every instance would run its schedule by accident, or if another `LockModule` has
   *   different stores
   */
  @RunOnce()
  onModuleInit(): Promise<void> {
    return this.shutdown.closeOnFailure(() => {
      requireSharedStores(this.discovery, LockRuntimeRef, 'a key can have two holders');
      for (const decorated of decoratedClasses(this.discovery, this.scanner)) this.check(decorated);
    });
  }

  /**
   * Checks the lazy modules that an `onModuleInit()` has loaded. Whether the scheduler sees those depends on the order
   * of the hooks, and it is too late to claim their ticks.
   */
  afterInit(): void {
    for (const decorated of decoratedClasses(this.discovery, this.scanner)) {
      if (this.initialTypes.has(decorated.type)) continue;
      this.check(decorated);
      const late = decorated.methods.find(({ method, jobs }) => jobs.length > 0 && isScheduled(method));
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
    for (const { name, method, jobs } of methods) {
      for (const job of jobs) {
        refuseContractHandler(type.prototype, name, method, `The job ${job.name}`);
        this.runtime.jobs.check(job);
      }
      const locks = locksOf(method).map((lock) => {
        refuseGrpcStream(method, lock.callSite);
        const resolved = this.runtime.resolve(lock.options, lock.callSite);
        this.runtime.backendFor(resolved, lock.callSite);
        return { ...lock, resolved };
      });
      if (jobs.length === 0 && isScheduled(method))
        refusePlainLocks(`${type.name}.${name}`, locks, this.runtime.engine.label);
    }
  }
}

interface ResolvedLock extends LockMetadata {
  readonly resolved: ResolvedLockOptions;
}

/**
 * Refuses a scheduled method whose locks only make the instances run each tick in turn. The store, `enabled` and
 * `disabled` do not count: they differ between environments, and a test must refuse what production would.
 */
function refusePlainLocks(label: string, locks: readonly ResolvedLock[], instance: string): void {
  const outermost = locks.at(-1);
  if (outermost === undefined || locks.some((lock) => expectsEveryInstance(lock, instance))) return;
  // Another application's job can have the same class and method, and another job the same lock.
  const key = `'${[outermost.options.template, label].flat().join(':')}'`;
  const { store } = outermost.options;
  const advised = store === undefined ? key : `{ key: ${key}, store: '${store}' }`;
  throw optionError(
    outermost.callSite,
    'the method is scheduled, so every instance would run each tick, one after the other. ' +
      `For one run per tick, add @OnOneInstance(${advised}) above the lock, and keep the lock, so that runs do not overlap. ` +
      'No other job on the store may have that key, in any application. ' +
      "If the lock's key differs between instances, return it from a function instead, as in @DistributedLock(() => key). " +
      'If every instance must run the job in turn, move the lock and the body to a new method, and await that from the scheduled one',
  );
}

/** Whether a lock shows that its author knows of the calls on other instances. A key function has no template. */
function expectsEveryInstance({ options: { template }, resolved }: ResolvedLock, instance: string): boolean {
  const words = (text: string): string => ` ${text.replace(/[^\p{L}\p{N}]+/gu, ' ')} `;
  // A short process ID, such as the 1 of a container, is not unique, and is in many keys by chance.
  const names = [instance, hostname(), ...(process.pid > 99 ? [String(process.pid)] : [])].map(words);
  const differs = (key: string): boolean => key.includes('<') || names.some((name) => words(key).includes(name));
  const keyCanDiffer = template === undefined || [template].flat().some(differs);
  return keyCanDiffer || resolved.onContended === 'skip' || resolved.minHold > 0 || resolved.mode !== EXCLUSIVE;
}
