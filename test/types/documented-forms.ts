// Forms that the documentation gives in a table or a sentence, where no other check compiles them.
import type KeyvRedis from '@keyv/redis';
import { fencedRow, fencingHeaders } from 'nestjs-distributed-lock/fencing';
import { redisRecords, redisStore } from 'nestjs-distributed-lock/redis';
import { lockInTransaction, type TransactionLockOptions } from 'nestjs-distributed-lock/transaction';
import type { PoolClient } from 'pg';

export async function keyv(keyvRedis: KeyvRedis<unknown>): Promise<void> {
  redisStore({ client: await keyvRedis.getClient() });
  redisRecords({ client: await keyvRedis.getClient() });
}

export async function transactionFence(tx: PoolClient, key: string, options: TransactionLockOptions): Promise<void> {
  fencingHeaders(await lockInTransaction(tx, key, { fencing: true }));
  fencedRow(tx, await lockInTransaction(tx, key, { fencing: true, wait: '1s' }), {
    table: 'account',
    where: { id: 1 },
  });
  // @ts-expect-error Without fencing, there is no token.
  fencingHeaders(await lockInTransaction(tx, key));
  // @ts-expect-error These options may lack it.
  fencingHeaders(await lockInTransaction(tx, key, options));
}
