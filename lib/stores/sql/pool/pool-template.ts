/**
 * Helpers for a pool that the application supplies. It is only a template: the store opens a pool of its own with the
 * same settings, so that neither waits for the other's connections.
 */

type Listener = (client: unknown) => unknown;

/** The part of `EventEmitter` that gives access to a pool's listeners. */
export interface PoolEvents {
  rawListeners?(event: string): readonly object[];
}

/**
 * Returns the driver's own pool class: the base class that first defines `method`, or `undefined` for an object that is
 * no instance of one. A subclass is skipped because its constructor may take any arguments.
 */
export function driverClass(pool: object, method: string): unknown {
  let found: unknown;
  for (let type: unknown = Object.getPrototypeOf(pool); type !== null; type = Object.getPrototypeOf(type)) {
    if (Object.hasOwn(type as object, method)) found = (type as object).constructor;
  }
  return found;
}

/** How the application prepares its connections. */
export interface ConnectHooks {
  /** The application's pool. */
  readonly template?: PoolEvents | undefined;
  /** The hook of a library that has no pool of the driver. */
  readonly onConnect?: Listener | undefined;
}

/**
 * Returns the listeners that the application runs for every new connection. Those added by `once()` are meant for its
 * own pool.
 */
export function connectListeners({ template, onConnect }: ConnectHooks, event: string): readonly Listener[] {
  if (onConnect) return [onConnect];
  return (template?.rawListeners?.(event) ?? []).filter((listener) => !('listener' in listener)) as Listener[];
}
