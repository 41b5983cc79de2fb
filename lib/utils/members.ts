// Reads the objects of an application, which can be mocks, proxies or entities with lazy relations.

export type Members = Readonly<Record<string, unknown>>;

/** Includes functions, because a Knex instance is one. */
export const hasMembers = (value: unknown): value is Members => Object(value) === value;

/** A Proxy can throw on any access, as those of nestjs-cls do outside a request. */
export function unlessItThrows<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Returns a field without calling a getter, such as that of a lazy relation. */
export function fieldOf(value: object, name: string): unknown {
  return Object.getOwnPropertyDescriptor(value, name)?.value;
}

/** Reads the prototype, because a deep mock has every member that it is asked for. */
export function inherits(value: object, ...names: readonly string[]): boolean {
  const type = Reflect.getPrototypeOf(value);
  return type !== null && names.every((name) => name in type);
}

export function call(value: Members, method: string, ...args: unknown[]): unknown {
  return Reflect.apply(value[method] as () => unknown, value, args);
}

/** Returns the prototype of a class that itself declares the members. */
export function prototypeWith(type: unknown, ...names: readonly string[]): object | undefined {
  const prototype = Object((Object(type) as Members)['prototype']) as object;
  return names.every((name) => Object.hasOwn(prototype, name)) ? prototype : undefined;
}
