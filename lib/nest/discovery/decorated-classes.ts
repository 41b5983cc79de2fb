import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { Job } from '../../core/jobs/job.js';
import { electionOf, type Election } from '../leaders/leader-election.decorator.js';

/** One registration of a class as a provider or a controller. */
export interface Registration {
  /** The instance. Unless it is a singleton, this is Nest's placeholder, whose constructor has not run. */
  readonly instance: unknown;
  /** Whether the instance exists independently of requests. */
  readonly isStatic: boolean;
  /** The name of the module. */
  readonly module: string | undefined;
}

export interface DecoratedClass {
  readonly type: { readonly name: string; readonly prototype: object | null };
  /** The registrations of the class, one for each instance. */
  readonly registrations: readonly Registration[];
  /** The election declared with `@LeaderElection()`, if any. */
  readonly election: Election | undefined;
  readonly methods: readonly {
    readonly name: string;
    readonly method: object;
    /** The job of the method, followed by those of the methods that it overrides. */
    readonly jobs: readonly Job[];
  }[];
}

/** Yields the classes of an application's providers and controllers, with their election and job metadata. */
export function* decoratedClasses(discovery: DiscoveryService, scanner: MetadataScanner): Generator<DecoratedClass> {
  const classes = new Map<DecoratedClass['type'], Map<unknown, Registration>>();
  for (const wrapper of [...discovery.getProviders(), ...discovery.getControllers()]) {
    if (wrapper.isAlias) continue;
    const { metatype, instance, host } = wrapper as Omit<typeof wrapper, 'instance'> & { instance: unknown };
    const registration = {
      instance,
      module: host?.name,
      // A getter, because Nest caches the result, which is wrong until all dependencies are resolved.
      get isStatic() {
        return wrapper.isDependencyTreeStatic();
      },
    };
    // With `useFactory` or `useValue`, the class can be found only through the instance.
    const typeOfInstance =
      typeof instance === 'object' && Reflect.getPrototypeOf(Object(instance) as object)?.constructor;
    for (const type of [metatype, typeOfInstance]) {
      if (typeof type === 'function')
        classes.set(type, (classes.get(type) ?? new Map<unknown, Registration>()).set(instance, registration));
    }
  }
  for (const [type, registrations] of classes) {
    const prototype = (type.prototype ?? {}) as Record<string, unknown>;
    const methods = scanner.getAllMethodNames(prototype).flatMap((name) => {
      const method = prototype[name];
      return typeof method === 'function' ? [{ name, method, jobs: Job.allOf(prototype, name) }] : [];
    });
    yield { type, registrations: [...registrations.values()], election: electionOf(type), methods };
  }
}
