import { connectListeners, driverClass, type ConnectHooks, type PoolEvents } from '../pool-template.js';

/** A query config of pg, as the store passes it to `client.query()`. */
export interface PgQuery {
  readonly text: string;
  readonly values?: readonly unknown[];
  readonly name?: string | undefined;
  readonly types?: { getTypeParser(type: number, format?: string): (value: never) => unknown };
}

/** The members of a pg `PoolClient` that the store uses. */
export interface PgClient {
  /** Runs a query and calls `done` as soon as the reply is complete. A wrapper may return a promise instead. */
  query(config: PgQuery, done: (error: unknown, result?: PgResult) => void): unknown;
  on(event: string, listener: (...args: unknown[]) => void): unknown;
  removeListener(event: string, listener: (...args: unknown[]) => void): unknown;
  release(destroy?: boolean | Error): void;
}

/** The members of a pg `QueryResult` that the store reads. */
export interface PgResult {
  readonly rows: readonly unknown[];
  readonly rowCount: number | null;
}

/** A `Pool` of pg 8. */
export interface PgPool {
  /** Checks out a client. `done` is called in the same tick in which the pool removes its own error listener. */
  connect(done: (error: Error | undefined, client?: PgClient) => void): unknown;
  /** The settings that the store copies. Optional because older type declarations of pg omit them. */
  readonly options?: object | undefined;
}

/** Options of a pg `Pool` or `Client`, such as `{ host, port, user, password, database, ssl }`. */
export type PgConfig = Readonly<Record<string, unknown>>;

/** The application's pool, with the members that the store copies. */
export interface PgTemplate extends PgPool, PoolEvents {
  readonly options: PgConfig;
  readonly Client: new (config: object) => object;
}

/** The options of the store's pool. With a `template`, they override the template's. */
export interface PgSource extends ConnectHooks {
  readonly config: PgConfig;
  readonly template?: PgTemplate | undefined;
}

/** Whether the application runs code on each new connection, which may set its `search_path`. */
export function hasConnectHook(source: PgSource): boolean {
  const { onConnect, verify } = source.template?.options ?? source.config;
  return Boolean(onConnect ?? verify) || connectListeners(source, 'connect').length > 0;
}

/** Describes why `pool` is not a pool of pg, or returns `undefined`. */
export function poolProblem(pool: unknown): string | undefined {
  if (typeof pool !== 'object' || pool === null) return 'not an object';
  const { connect, options, Client } = pool as Partial<Record<string, unknown>>;
  if (typeof connect !== 'function') return 'without a method connect()';
  // A pg Client also has connect(), but is a single session.
  if ('processID' in pool) return 'a single client';
  if (options && typeof Client === 'function' && driverClass(pool, 'connect')) return undefined;
  return 'a wrapper whose settings cannot be read (pass the pool inside it, or connection)';
}
