import { hasMethod, show } from '../../core/options/index.js';
import { driverClass, type PoolEvents } from '../sql/pool-template.js';
import type { PooledClient } from '../sql/pooled.connection.js';

/** A pool of mysql2 (`mysql.createPool(…)`), in its promise or its callback form, as far as the store needs to know it. */
export interface MysqlPool {
  readonly getConnection: (...args: never[]) => unknown;
  readonly query: (...args: never[]) => unknown;
  readonly end: (...args: never[]) => unknown;
}

/** What the callback form gives for a statement: rows, or what a statement has done. */
export type MysqlReply = readonly unknown[] | { readonly affectedRows?: unknown; readonly insertId?: unknown };

/** A pool's connection in the callback form, below either of the two. */
export interface CoreConnection extends PooledClient {
  query(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  /** The same by a statement that the session keeps prepared. */
  execute(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  destroy(): void;
  readonly stream?: { destroy?(): unknown } | undefined;
  readonly threadId?: number | null | undefined;
}

/** A pool in the callback form. */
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

// The package mysql, without the 2, has no execute().
const METHODS = ['getConnection', 'query', 'end', 'execute'] as const;

/** Why `value` is no pool, such as a single connection, which has neither `release` nor its events. */
export function poolProblem(value: unknown): string | undefined {
  // Not shown: a URL has a password in it.
  if (typeof value !== 'object' || value === null) return typeof value === 'string' ? 'a string' : show(value);
  if (hasMethod(value, 'beginTransaction')) return 'a single connection';
  const absent = METHODS.find((method) => !hasMethod(value, method));
  if (absent) return `an object without a method ${absent}()`;
  const core = corePool(value as MysqlPool);
  if ((core as Partial<CorePool>).config?.connectionConfig && driverClass(core, 'getConnection')) return undefined;
  return 'a wrapper whose settings cannot be read (pass the pool inside it, or connection)';
}

/** The promise form wraps the callback form, which both have in common. */
export function corePool(pool: MysqlPool): CorePool {
  const { pool: below } = pool as { pool?: unknown };
  return (poolProblem(below) === undefined ? below : pool) as CorePool;
}
