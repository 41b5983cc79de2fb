import type { RedisClient } from '../../../lib/stores/redis/index.js';
import type { OpenOwner, OpenOther } from '../../integration/pools/owner.js';

export const postgresOwners: Readonly<Record<string, OpenOwner<'pool'>>>;
export const mysqlOwners: Readonly<Record<string, OpenOwner<'pool'>>>;
export const sqliteOwners: Readonly<Record<string, OpenOwner<'database'>>>;
export const postgresOthers: Readonly<Record<string, OpenOther>>;
export const mysqlOthers: Readonly<Record<string, OpenOther>>;

export function keyvClient(url: string): Promise<{
  readonly client: RedisClient;
  readonly keyv: { set(key: string, value: string): Promise<unknown>; get(key: string): Promise<unknown> };
  close(): Promise<void>;
}>;
