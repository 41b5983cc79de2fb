import type { ModulesContainer } from '@nestjs/core';
import { instanceOf } from '../custom-providers.js';
import { isBullmqProcessor } from '../nest-internals.js';

interface WorkerHost {
  readonly worker: { isRunning(): boolean; isPaused(): boolean; pause(): Promise<void> };
}

/**
 * Stops the `@Processor()` workers of `@nestjs/bullmq` from taking jobs. Resolves when the outcomes of their active
 * jobs are stored. Never rejects.
 */
export async function pauseWorkers(modules: ModulesContainer): Promise<void> {
  const instances = modules.values().flatMap(({ providers }) => providers.values().map(instanceOf));
  const pauses: Promise<void>[] = [];
  for (const instance of instances) {
    try {
      if (!isBullmqProcessor(instance)) continue;
      const { worker } = instance as WorkerHost;
      if (worker.isRunning() && !worker.isPaused()) pauses.push(worker.pause());
    } catch {
      // `worker` throws until it has been started, and a provider can be a Proxy that throws.
    }
  }
  await Promise.allSettled(pauses);
}
