import { expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { randomUUID } from 'node:crypto';
import { DataSource, EntitySchema } from 'typeorm';
import { postgresSchema } from '../../../lib/stores/sql/postgres/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';

const Wallet = new EntitySchema<{ id: string; balance: number }>({
  name: 'wallet',
  columns: { id: { type: 'text', primary: true }, balance: { type: 'int' } },
});

it("commits a callback that returns TypeORM's UpdateResult once, and warns once that it is not replayed", async () => {
  using warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
  const server = await PostgresServer.start();
  const source = new DataSource({ type: 'postgres', url: server.url, entities: [Wallet], synchronize: true });
  try {
    await source.initialize();
    for (const statement of postgresSchema({ feature: 'once' })) await source.query(statement);
    const id = randomUUID();
    await source.manager.insert(Wallet, { id, balance: 0 });
    const deposit = (key: string = id) =>
      source.transaction((manager) =>
        onceInTransaction(manager, key, () => manager.update(Wallet, id, { balance: () => 'balance + 5' })),
      );
    expect(await deposit()).toMatchObject({ first: true, result: { affected: 1 } });
    expect(await deposit()).toEqual({ first: false, result: undefined });
    expect(await source.manager.findOneBy(Wallet, { id })).toEqual({ id, balance: 5 });

    await deposit('another');
    await source.transaction((manager) => onceInTransaction(manager, 'without a result', () => undefined));
    expect(warn.mock.calls).toEqual([
      [expect.stringMatching(`"${id}".* result is an instance of UpdateResult.* Return plain data .* serialize`)],
    ]);
  } finally {
    await source.destroy();
    await server.stop();
  }
}, 60_000);
