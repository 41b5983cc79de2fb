import type { ModulesContainer } from '@nestjs/core';

interface Ref {
  readonly isClosed: boolean;
}

interface Application {
  readonly ref: Ref;
  readonly token: unknown;
  readonly modules: ModulesContainer;
}

/**
 * Supplies a `RuntimeRef` to the objects of `useFactory` and `useValue`, into which Nest injects no properties.
 *
 * No hook reports their creation, and no lifecycle hook runs in a lazy module or in a testing module that is only
 * compiled. An object's first call therefore searches the open applications for it.
 */
export class CustomProviders {
  /** The prototypes that have decorated methods. */
  readonly prototypes = new WeakSet<object>();
  /** Newest first, because tests often leave their earlier applications open. */
  #applications: Application[] = [];

  constructor(private readonly property: symbol) {}

  add(application: Application): void {
    this.#applications.unshift(application);
  }

  /** Drops the closed applications. Their objects are supplied first, so that a late call reports the shutdown. */
  removeClosed(): void {
    this.#supplySingletons(this.#applications.filter(({ ref }) => ref.isClosed));
    this.#applications = this.#applications.filter(({ ref }) => !ref.isClosed);
  }

  /** Whether an object has no reference, or has outlived its application, as a `useValue` object can. */
  needsRef(object: object): boolean {
    const ref = Reflect.get(object, this.property) as Ref | undefined;
    return ref === undefined || Object.is(ref.isClosed, true);
  }

  supply(object: object): 'ambiguous' | undefined {
    // The object cannot be found by identity if its provider holds a Proxy of it.
    this.#supplySingletons(this.#applications);
    if (!this.needsRef(object)) return undefined;
    const [owner, other] = this.#applications.filter((application) => mayProvide(application, object));
    if (other !== undefined) return 'ambiguous';
    if (owner !== undefined) this.#set(object, owner.ref);
    return undefined;
  }

  #supplySingletons(applications: readonly Application[]): void {
    for (const application of applications) {
      const providers = providersOf(application);
      // Only Nest knows which of several configurations of the module a provider can see.
      if (providers.filter(({ token }) => token === application.token).length > 1) continue;
      for (const instance of providers.map(instanceOf))
        if (this.#isDecorated(instance) && this.needsRef(instance)) this.#set(instance, application.ref);
    }
  }

  #isDecorated(value: unknown): value is object {
    if (typeof value !== 'object' || value === null) return false;
    return this.prototypes.has(value) || this.#isDecorated(Reflect.getPrototypeOf(value));
  }

  #set(object: object, value: Ref): void {
    Reflect.defineProperty(object, this.property, { value, configurable: true, writable: true });
  }
}

function providersOf({ modules }: Application) {
  return [...modules.values()].flatMap(({ providers }) => [...providers.values()]);
}

/** From Nest 10.4.15 to 11.0.0, reading the instance of a provider that has failed overflows the stack. */
export function instanceOf(provider: { readonly instance: unknown }): unknown {
  try {
    return provider.instance;
  } catch {
    return undefined;
  }
}

/** Nest does not list the objects of a request-scoped or transient factory, so they are matched by its token. */
function mayProvide(application: Application, object: object): boolean {
  return providersOf(application).some((provider) => {
    const { token, isFactory, isTransient } = provider;
    const instance = instanceOf(provider);
    if (instance === object) return true;
    const isUnlisted = isFactory && (isTransient || !instance);
    return isUnlisted && typeof token === 'function' && token.prototype !== undefined && object instanceof token;
  });
}
