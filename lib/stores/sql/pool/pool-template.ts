/** The application's pool is only a template for the store's, so that neither waits for the other's connections. */

type Listener = (client: unknown) => unknown;

export interface PoolEvents {
  rawListeners?(event: string): readonly object[];
}

/** Returns the base class that first defines `method`. A subclass's constructor may take any arguments. */
export function driverClass(pool: object, method: string): unknown {
  let found: unknown;
  for (let type: unknown = Object.getPrototypeOf(pool); type !== null; type = Object.getPrototypeOf(type)) {
    if (Object.hasOwn(type as object, method)) found = (type as object).constructor;
  }
  return found;
}

export interface ConnectHooks {
  readonly template?: PoolEvents | undefined;
  /** The hook of an ORM that has no driver pool. */
  readonly onConnect?: Listener | undefined;
}

/** Omits listeners added by `once()`, which are meant for the application's own pool. */
export function connectListeners({ template, onConnect }: ConnectHooks, event: string): readonly Listener[] {
  if (onConnect) return [onConnect];
  return (template?.rawListeners?.(event) ?? []).filter((listener) => !('listener' in listener)) as Listener[];
}
