import { hasMethod, show } from '../../../core/options/index.js';
import { driverClass, type PoolEvents } from '../pool-template.js';
import type { PooledClient } from '../pooled-connection.js';

/** A mysql2 pool from `mysql.createPool()`, with either the promise or the callback API. */
export interface MysqlPool {
  readonly getConnection: (...args: never[]) => unknown;
  readonly query: (...args: never[]) => unknown;
  readonly end: (...args: never[]) => unknown;
}

/** The result of a statement in the callback API: rows, or a result header. */
export type MysqlReply = readonly unknown[] | { readonly affectedRows?: unknown; readonly insertId?: unknown };

/** A pooled connection with the callback API, which the promise API wraps. */
export interface CoreConnection extends PooledClient {
  query(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  /** Like `query`, but with a cached prepared statement. */
  execute(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  destroy(): void;
  readonly stream?: { destroy?(): unknown } | undefined;
  readonly threadId?: number | null | undefined;
}

/** A pool with the callback API. */
export interface CorePool extends PoolEvents {
  on(event: 'connection', listener: (connection: CoreConnection) => void): unknown;
  getConnection(done: (error: Error | null, connection: CoreConnection) => void): void;
  end(done: (error?: unknown) => void): void;
  /** The idle connections. mysql2 has no public count of them. */
  readonly _freeConnections?: { readonly length: number } | undefined;
  readonly config: {
    readonly connectionConfig: { readonly password?: unknown };
    readonly connectionLimit: number;
    readonly maxIdle?: number;
  };
}

// execute() distinguishes mysql2 from the older mysql package.
const METHODS = ['getConnection', 'query', 'end', 'execute'] as const;

/** Describes why `value` is not a mysql2 pool, or returns `undefined`. */
export function poolProblem(value: unknown): string | undefined {
  // A string is not shown, because it may be a URL with a password.
  if (typeof value !== 'object' || value === null) return typeof value === 'string' ? 'a string' : show(value);
  if (hasMethod(value, 'beginTransaction')) return 'a single connection';
  const absent = METHODS.find((method) => !hasMethod(value, method));
  if (absent) return `an object without a method ${absent}()`;
  const core = corePool(value as MysqlPool);
  if ((core as Partial<CorePool>).config?.connectionConfig && driverClass(core, 'getConnection')) return undefined;
  return 'a wrapper whose settings cannot be read (pass the pool inside it, or connection)';
}

/** Returns the callback pool inside a promise pool, or `pool` itself. */
export function corePool(pool: MysqlPool): CorePool {
  const { pool: below } = pool as { pool?: unknown };
  return (poolProblem(below) === undefined ? below : pool) as CorePool;
}
