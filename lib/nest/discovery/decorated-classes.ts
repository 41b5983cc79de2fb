import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { Job } from '../../core/job.js';
import { electionOf, type Election } from '../leaders/leader-election.decorator.js';

export interface DecoratedClass {
  readonly type: { readonly name: string; readonly prototype: object | null };
  /** The election declared with `@LeaderElection()`, if any. */
  readonly election: Election | undefined;
  readonly methods: readonly {
    readonly name: string;
    readonly method: object;
    readonly job: Job | undefined;
  }[];
}

/** Yields the classes of an application's providers and controllers, with their election and job metadata. */
export function* decoratedClasses(discovery: DiscoveryService, scanner: MetadataScanner): Generator<DecoratedClass> {
  const types = [...discovery.getProviders(), ...discovery.getControllers()].flatMap(({ metatype, instance }) => [
    metatype,
    // With `useFactory` or `useValue`, the class can be found only through the instance.
    typeof instance === 'object' ? Reflect.getPrototypeOf(Object(instance) as object)?.constructor : undefined,
  ]);
  for (const metatype of new Set(types)) {
    if (typeof metatype !== 'function') continue;
    const prototype = (metatype.prototype ?? {}) as Record<string, unknown>;
    const methods = scanner.getAllMethodNames(prototype).flatMap((name) => {
      const method = prototype[name];
      return typeof method === 'function' ? [{ name, method, job: Job.of(prototype, name) }] : [];
    });
    yield { type: metatype, election: electionOf(metatype), methods };
  }
}
