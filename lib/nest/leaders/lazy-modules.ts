import { Inject, Injectable } from '@nestjs/common';
import { LazyModuleLoader, ModuleRef, ModulesContainer } from '@nestjs/core';
import { optionError } from '../../core/options/index.js';
import { asLeader, providersOf, type NestModule } from './leader-providers.js';

type Listener = (modules: Iterable<NestModule>) => Promise<void>;

/** Reports modules once their providers exist. Nest has no hook or event for a lazy module, so `load()` is wrapped. */
@Injectable()
export class LazyModules {
  private readonly eager: ReadonlySet<NestModule>;
  private readonly isLockModuleLazy: boolean;
  private readonly unreported = new Set<ModuleRef>();
  private loadsInFlight = 0;
  private listener: Listener | undefined;

  constructor(
    @Inject(ModulesContainer) private readonly container: ModulesContainer,
    @Inject(LazyModuleLoader) loader: LazyModuleLoader,
    @Inject(ModuleRef) lockModule: ModuleRef,
  ) {
    // Nest registers its own core module first, and then the root module.
    this.eager = withImports([...container.values()].slice(0, 2));
    this.isLockModuleLazy = this.modulesOf(lockModule).some((module) => !this.eager.has(module));
    this.refuseLeadersWithoutHooks();

    const load = loader.load.bind(loader);
    loader.load = (...args) => this.track(load(...args));
  }

  /**
   * Passes the current modules to `listener`, and later each loaded module with its imports, which can repeat. `load()`
   * awaits the listener.
   */
  subscribe(listener: Listener): Promise<void> {
    this.listener = listener;
    return listener(this.loadsInFlight === 0 ? this.container.values() : this.eager);
  }

  private async track(loading: Promise<ModuleRef>): Promise<ModuleRef> {
    this.loadsInFlight += 1;
    try {
      const loaded = await loading;
      this.refuseLeadersWithoutHooks();
      this.unreported.add(loaded);
      return loaded;
    } finally {
      this.loadsInFlight -= 1;
      // Loads can share modules, whose providers are placeholders until the last of them has ended.
      if (this.loadsInFlight === 0 && this.listener !== undefined) await this.report(this.listener);
    }
  }

  private async report(listener: Listener): Promise<void> {
    const refs = [...this.unreported];
    this.unreported.clear();
    await Promise.all(refs.map((ref) => listener(withImports(this.modulesOf(ref)))));
  }

  private modulesOf(ref: ModuleRef): NestModule[] {
    return [...this.container.values()].filter(({ providers }) => providers.get(ModuleRef)?.instance === ref);
  }

  private refuseLeadersWithoutHooks(): void {
    if (!this.isLockModuleLazy) return;
    const lazy = [...this.container.values()].filter((module) => !this.eager.has(module));
    const [leader] = lazy.flatMap(providersOf).flatMap((wrapper) => asLeader(wrapper) ?? []);
    if (leader === undefined) return;
    throw optionError(
      leader.callSite,
      'LockModule is loaded lazily, so it cannot rely on the lifecycle hooks that begin and end an election. ' +
        'Move LockModule.forRoot() to the root module. The provider can stay where it is',
    );
  }
}

function withImports(modules: readonly NestModule[]): Set<NestModule> {
  const all = new Set(modules);
  // The loop also visits what it adds.
  for (const { imports } of all) for (const imported of imports) all.add(imported);
  return all;
}
