import { expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { DataSource, EntitySchema } from 'typeorm';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const Wallet = new EntitySchema<{ id: string; balance: number }>({
  name: 'wallet',
  columns: { id: { type: 'text', primary: true }, balance: { type: 'int' } },
});

it("commits a callback that returns TypeORM's UpdateResult, once", async () => {
  const server = await PostgresServer.start();
  const source = new DataSource({ type: 'postgres', url: server.url, entities: [Wallet], synchronize: true });
  try {
    await source.initialize();
    for (const statement of postgresSchema({ feature: 'once' })) await source.query(statement);
    const id = randomUUID();
    await source.manager.insert(Wallet, { id, balance: 0 });
    const deposit = () =>
      source.transaction((manager) =>
        onceInTransaction(manager, id, () => manager.update(Wallet, id, { balance: () => 'balance + 5' })),
      );
    expect(await deposit()).toMatchObject({ first: true, result: { affected: 1 } });
    expect(await deposit()).toEqual({ first: false, result: undefined });
    expect(await source.manager.findOneBy(Wallet, { id })).toEqual({ id, balance: 5 });
  } finally {
    await source.destroy();
    await server.stop();
  }
}, 60_000);
