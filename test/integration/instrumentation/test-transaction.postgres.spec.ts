// In a file of its own, because the driver must not be watched yet. test/integration/libraries has the other cases.
import { expect, it } from '@jest/globals';
import pg from 'pg';
import { LockService } from '../../../lib/index.js';
import { allowTestTransaction } from '../../../lib/testing/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { compileBank } from '../../support/nest/withdrawals.js';

const server = useServer(() => PostgresServer.start());
const cleanUps = useCleanUps();

it.each(['has', 'lacks'])(
  "a test's transaction can precede its application, on a pg that %s getTransactionStatus()",
  async (version) => {
    const client = new pg.Client(server().url);
    cleanUps.push(() => client.end());
    if (version === 'lacks') Object.assign(client, { getTransactionStatus: undefined });
    await client.connect();
    await client.query('BEGIN');
    allowTestTransaction();
    const app = await compileBank({} as never, {});
    cleanUps.push(() => app.close());
    const call = () => app.get(LockService).withLock('a', async () => (await client.query('SELECT 1')).rowCount);
    expect([await call(), await call()]).toEqual([1, 1]);
    await client.query('ROLLBACK; BEGIN');
    await expect(call()).rejects.toThrow('allowTestTransaction()');
  },
);
