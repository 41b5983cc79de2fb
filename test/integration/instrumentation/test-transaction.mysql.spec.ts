// In a file of its own, because the driver must not be watched yet. test/integration/libraries has the other cases.
import { expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import { LockService } from '../../../lib/index.js';
import { allowTestTransaction } from '../../../lib/testing/index.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { useServer } from '../../support/clean-ups.js';
import { compileBank } from '../../support/nest/withdrawals.js';

const server = useServer(() => MysqlServer.start());

it("a test's transaction can precede its application, on a mysql2 that shows it only after a write", async () => {
  await using client = await mysql.createConnection(server().url);
  Object.defineProperty(Reflect.get(client, 'connection'), 'serverStatus', {
    get: () => undefined,
    set: () => undefined,
  });
  await client.query('BEGIN');
  allowTestTransaction();
  const app = await compileBank({} as never, {});
  const call = () =>
    app.get(LockService).withLock('a', () =>
      client
        .query('SELECT 1')
        .then(() => client.query('DO 1'))
        .then(() => 'ran'),
    );
  try {
    expect([await call(), await call()]).toEqual(['ran', 'ran']);
  } finally {
    await app.close();
  }
});
