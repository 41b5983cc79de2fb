import { Inject, Injectable, Module } from '@nestjs/common';
import { DiscoveryModule, DiscoveryService, MetadataScanner } from '@nestjs/core';
import { escapingLogger } from '../core/escaping-logger.js';
import { Installation, watchedDrivers } from '../instrumentation/index.js';
import { hasMembers, unlessItThrows, type Members } from '../utils/members.js';
import { followEventPatterns } from './events/event-patterns.js';
import { LockLifecycleModule, Startup, type StartupParticipant } from './lifecycle.module.js';

const logger = escapingLogger('LockModule');

/** Follows the transactions and the events of an application, while one of its modules has `instrument`. */
@Injectable()
export class Instrumenter implements StartupParticipant {
  /** The function that `install()` has returned to each module that is still open. */
  private readonly modules = new Set<object>();
  private installation: Installation | undefined;

  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(MetadataScanner) private readonly scanner: MetadataScanner,
    @Inject(Startup) startup: Startup,
  ) {
    startup.join(this);
  }

  /** Installs the instrumentation for a module, and returns a function for the module's end. */
  install(): () => void {
    const remove = (): void => {
      if (!this.modules.delete(remove) || this.modules.size > 0) return;
      this.installation?.remove();
      this.installation = undefined;
    };
    this.modules.add(remove);
    if (this.installation !== undefined) return remove;
    const installation = (this.installation = new Installation());
    // A microservice reads its handlers before any lifecycle hook.
    for (const { metatype } of this.discovery.getControllers())
      installation.change(() => followEventPatterns(metatype?.prototype as Members, this.scanner));
    this.followProviders(installation);
    return remove;
  }

  /** Not in `install()`: a subscription would keep each module in memory that a test compiles and never closes. */
  beforeInit(): void {
    this.installation?.subscribe();
  }

  /** A provider can create its client in `onModuleInit()`. */
  afterInit(): void {
    if (this.installation === undefined) return;
    this.followProviders(this.installation);
    const drivers =
      [...watchedDrivers()].join(', ') ||
      'none. It finds pg, mysql2 and mongodb if they are loaded by now, and not bundled';
    logger.log(`The database drivers whose transactions the module watches: ${drivers}.`);
  }

  private followProviders(installation: Installation): void {
    installation.watchDrivers();
    for (const provider of [...this.discovery.getProviders(), ...this.discovery.getControllers()]) {
      const follow = (): void => {
        const instance: unknown = provider.instance;
        if (hasMembers(instance)) installation.follow(instance);
      };
      unlessItThrows(follow);
      // No lifecycle hook runs in a testing module that is only compiled.
      void provider.settlementSignal?.asPromise().then(() => unlessItThrows(follow));
    }
  }
}

@Module({ imports: [DiscoveryModule, LockLifecycleModule], providers: [Instrumenter], exports: [Instrumenter] })
export class LockInstrumentationModule {}
