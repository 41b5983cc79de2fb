import type { PoolOwner } from '../../../lib/sql-access/libraries/common/client.js';
import type { RedisClient } from '../../../lib/stores/redis/store/index.js';

export type OpenOwner = (url: string, sql?: string) => Promise<{ readonly pool: unknown; close(): Promise<unknown> }>;
type Owners = Readonly<Record<string, OpenOwner>>;

export const postgresOwners: Owners;
export const mysqlOwners: Owners;
export const mikroOrmWithTls: Readonly<Record<'postgres' | 'mysql', (url: string, ssl: object) => PoolOwner>>;
export function mikroOrmFork(url: string, schema: string): PoolOwner;
export const postgresHooks: Owners;
export const mysqlHooks: Owners;
export const postgresOthers: Owners;
export const mysqlOthers: Owners;

export function keyvClient(url: string): Promise<{
  readonly client: RedisClient;
  readonly keyv: { set(key: string, value: string): Promise<unknown>; get(key: string): Promise<unknown> };
  close(): Promise<void>;
}>;

/** The store of Nest's cache, as its documentation creates it. */
export function keyvCache(url: string): {
  set(key: string, value: string): Promise<unknown>;
  clear(): Promise<void>;
  disconnect(): Promise<void>;
};
