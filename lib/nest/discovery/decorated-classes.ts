import type { DiscoveryService, MetadataScanner } from '@nestjs/core';
import { electionOf, type Election } from '../leaders/leader-election.decorator.js';
import { appliedMiddleware } from '../nest-internals.js';

export interface Registration {
  /** Unless the provider is a singleton, this is Nest's placeholder, whose constructor has not run. */
  readonly instance: unknown;
  readonly isStatic: boolean;
  readonly module: string | undefined;
}

export interface DecoratedClass {
  readonly type: { readonly name: string; readonly prototype: object | null };
  /**
   * One for each instance. Enhancers and middleware have none: Nest creates them per module, and never schedules them.
   */
  readonly registrations: readonly Registration[];
  readonly isBoundAsFilter: boolean;
  readonly isMiddleware: boolean;
  readonly election: Election | undefined;
  readonly methods: readonly { readonly name: string; readonly method: object }[];
}

/**
 * Yields the classes of all providers, controllers, enhancers and middleware. Nest registers middleware in `init()`.
 */
export function* decoratedClasses(discovery: DiscoveryService, scanner: MetadataScanner): Generator<DecoratedClass> {
  const provided = [...discovery.getProviders(), ...discovery.getControllers()];
  // DiscoveryService does not list modules, but each hosts at least one provider: its own class.
  const modules = [...new Set(provided.flatMap(({ host }) => host ?? []))];
  const enhancers = modules.flatMap(({ injectables }) => [...injectables.values()]);
  const middleware = new Set(
    modules.flatMap(({ middlewares }) => [...middlewares.values()].flatMap(typesOf).map(appliedMiddleware)),
  );
  const filters = new Set([...provided, ...enhancers].filter(({ subtype }) => subtype === 'filter').flatMap(typesOf));

  const classes = new Map<DecoratedClass['type'], Map<unknown, Registration>>();
  for (const wrapper of provided) {
    if (wrapper.isAlias) continue;
    const instance: unknown = wrapper.instance;
    const registration = {
      instance,
      module: wrapper.host?.name,
      // A getter, because Nest caches the result, which is wrong until all dependencies are resolved.
      get isStatic() {
        return wrapper.isDependencyTreeStatic();
      },
    };
    for (const type of typesOf(wrapper)) classes.getOrInsert(type, new Map()).set(instance, registration);
  }
  for (const type of [...enhancers.flatMap(typesOf), ...middleware]) classes.getOrInsert(type, new Map());

  for (const [type, registrations] of classes) {
    const prototype = (type.prototype ?? {}) as Record<string, unknown>;
    const methods = scanner.getAllMethodNames(prototype).flatMap((name) => {
      const method = prototype[name];
      return typeof method === 'function' ? [{ name, method }] : [];
    });
    yield {
      type,
      registrations: [...registrations.values()],
      isBoundAsFilter: filters.has(type),
      isMiddleware: middleware.has(type),
      election: electionOf(type),
      methods,
    };
  }
}

function typesOf({ metatype, instance }: { metatype: unknown; instance: unknown }): DecoratedClass['type'][] {
  // With `useFactory` or `useValue`, the class can be found only through the instance.
  const typeOfInstance =
    typeof instance === 'object' && Reflect.getPrototypeOf(Object(instance) as object)?.constructor;
  return [metatype, typeOfInstance].filter((type) => typeof type === 'function');
}
