import { LockOptionsError, OR_PASS_POOL } from '../../../core/errors/index.js';
import { loadPackage, optionalPackage, type OptionalPackage } from '../../../core/load-package.js';
import { hasMethod } from '../../../core/options/index.js';
import { showKind } from '../../../utils/show.js';
import { driverClass, type ConnectHooks, type PoolEvents } from '../pool/pool-template.js';
import type { PooledClient } from '../pool/pooled-connection.js';
import { optionsOf, TESTED_VERSIONS, type PoolLimits } from './mysql2-internals.js';

/** A mysql2 pool from `mysql.createPool()`, with either the promise or the callback API. */
export interface MysqlPool {
  readonly getConnection: (...args: never[]) => unknown;
  readonly query: (...args: never[]) => unknown;
  readonly end: (...args: never[]) => unknown;
}

export type MysqlReply = readonly unknown[] | { readonly affectedRows?: unknown; readonly insertId?: unknown };

/** A connection with the callback API, which the promise API wraps. */
export interface MysqlClient extends PooledClient {
  query(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  execute(options: object, done: (error: Error | null, reply: MysqlReply) => void): unknown;
  destroy(): void;
  readonly threadId?: number | null | undefined;
}

export interface CallbackPool extends PoolEvents {
  on(event: 'connection' | 'acquire' | 'release', listener: (connection: MysqlClient) => void): unknown;
  getConnection(done: (error: Error | null, connection: MysqlClient) => void): void;
  end(done: (error?: unknown) => void): void;
}

export interface MysqlSource extends ConnectHooks {
  /** Overrides the options of the `template`, if any. */
  readonly config: PoolLimits;
  readonly template: CallbackPool | undefined;
}

interface Mysql2 {
  readonly createPool: (options: object) => CallbackPool;
}

const installed = optionalPackage(
  'mysql2',
  'createPool',
  async (rethrow) => {
    try {
      return await import('mysql2');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '3', exports: 'ConnectionConfig' },
);

// execute() distinguishes mysql2 from the older mysql package.
const METHODS = ['getConnection', 'query', 'end', 'execute'] as const;

export function poolProblem(value: unknown): string | undefined {
  // A string may be a URL with a password.
  if (typeof value !== 'object' || value === null) return showKind(value);
  if (hasMethod(value, 'beginTransaction')) return 'a single connection';
  const absent = METHODS.find((method) => !hasMethod(value, method));
  if (absent) return `an object without a method ${absent}()`;
  const pool = callbackPool(value as MysqlPool);
  if (optionsOf(pool) && driverClass(pool, 'getConnection')) return undefined;
  return `a wrapper whose settings cannot be read (pass the pool inside it, or connection; tested with ${TESTED_VERSIONS})`;
}

export function callbackPool(pool: MysqlPool): CallbackPool {
  const { pool: below } = pool as { pool?: unknown };
  return (poolProblem(below) === undefined ? below : pool) as CallbackPool;
}

const SSL_ADVICE = 'For TLS, set ssl to an object. In a URL, write ?ssl-mode=VERIFY_IDENTITY.';

export async function ownPool(config: object, library: OptionalPackage = installed): Promise<CallbackPool> {
  const advice = ['the store connects with mysql2. Install mysql2', OR_PASS_POOL, '.'];
  const { createPool } = await loadPackage<Mysql2>('mysqlStore', library, advice);
  try {
    return createPool(config);
  } catch (error) {
    // mysql2 quotes the value that it refuses, which may be a secret.
    const reason = (error as Error).message.replace(/'.*'/s, "'…'");
    const fix = reason.includes('SSL') ? ` ${SSL_ADVICE}` : '';
    throw new LockOptionsError(`mysqlStore: mysql2 refuses the connection: ${reason}.${fix}`);
  }
}
