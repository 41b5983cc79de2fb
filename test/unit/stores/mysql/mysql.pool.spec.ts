import { EventEmitter } from 'node:events';
import { expect, it } from '@jest/globals';
import mysql from 'mysql2';
import { mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { readMysqlOptions } from '../../../../lib/stores/sql/mysql/mysql-options.js';
import { MysqlClientPool } from '../../../../lib/stores/sql/mysql/mysql-pool.js';

/** A connection without `stream`, whose server replies only to the statement that identifies the session. */
class Client extends EventEmitter {
  isDestroyed = false;

  query({ sql }: { sql: string }, done: (error: null, rows: object[]) => void): void {
    if (sql.includes('CONNECTION_ID()')) done(null, [{ id: 1, epoch: '1' }]);
  }

  release(): void {}

  destroy(): void {
    this.isDestroyed = true;
  }
}

/** A pool without `_freeConnections`. */
class Pool extends EventEmitter {
  readonly config = { connectionConfig: {}, connectionLimit: 1 };

  getConnection(done: (error: null, client: Client) => void): void {
    const client = new Client();
    this.emit('connection', client);
    done(null, client);
  }

  query(): void {}

  execute(): void {}

  end(done: () => void): void {
    done();
  }
}

it('replaces a connection after a timeout, although its socket and the idle count cannot be read', async () => {
  const pool = new MysqlClientPool(readMysqlOptions({ pool: new Pool(), maxConnections: 1 }));
  const first = await pool.connect(20_000);

  await expect(first.query('SELECT 1', [], 10)).rejects.toThrow('did not reply within 10 ms');

  const second = await pool.connect(20_000);
  expect([first.client, second.client]).toMatchObject([{ isDestroyed: true }, { isDestroyed: false }]);
  second.release();
  await pool.close();
});

it.each([
  ['a direct connection', 1, { id: 1, epoch: '1' }],
  ['a proxy with its own connection ids', 2, undefined],
])('can kill a session only if it has the id from the handshake: %s', async (_, threadId, session) => {
  const template = new Pool().on('connection', (client: Client) => Object.assign(client, { threadId }));
  const pool = new MysqlClientPool(readMysqlOptions({ pool: template }));
  const connection = await pool.connect(20_000);

  expect(connection.session).toEqual(session);
  connection.release();
  await pool.close();
});

it('refuses a pool whose settings cannot be read, and names the tested version', () => {
  const pool = Object.assign(mysql.createPool({}), { config: {} });

  expect(() => mysqlStore({ pool })).toThrow(/settings cannot be read.*tested with mysql2 3/);
});
