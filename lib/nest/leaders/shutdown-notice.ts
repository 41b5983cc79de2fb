import { Inject, Module, type OnModuleDestroy } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';

/** Calls its listeners before any `onModuleDestroy` hook of the application runs. They may be called more than once. */
export class ShutdownNotice {
  readonly listeners = new Set<() => void>();
}

/**
 * An `onModuleDestroy` hook may await a leader's work, so leaders must be told to stop before it runs. Nest has no earlier hook. It destroys modules
 * one by one, sorted by their distance from the root, in a direction that depends on its version. One module at each end covers both directions.
 */
abstract class SentinelModule implements OnModuleDestroy {
  constructor(
    modules: ModulesContainer,
    private readonly notice: ShutdownNotice,
    distance: number,
  ) {
    for (const module of modules.values()) if (Object.is(module.metatype, new.target)) module.distance = distance;
  }

  onModuleDestroy(): void {
    for (const listener of this.notice.listeners) listener();
  }
}

@Module({ providers: [ShutdownNotice], exports: [ShutdownNotice] })
class LockShutdownCoreModule extends SentinelModule {
  constructor(@Inject(ModulesContainer) modules: ModulesContainer, @Inject(ShutdownNotice) notice: ShutdownNotice) {
    super(modules, notice, Infinity);
  }
}

/** Provides {@link ShutdownNotice}. */
@Module({ imports: [LockShutdownCoreModule], exports: [LockShutdownCoreModule] })
export class LockShutdownModule extends SentinelModule {
  constructor(@Inject(ModulesContainer) modules: ModulesContainer, @Inject(ShutdownNotice) notice: ShutdownNotice) {
    super(modules, notice, -Infinity);
  }
}
