// MySQL cuts or replaces what does not fit a function, a column or a character set, often without an error.
import { afterAll, beforeEach, describe, expect, it } from '@jest/globals';
import mysql from 'mysql2/promise';
import { modeOf } from '../../../../lib/core/contract/index.js';
import { mysqlRecords, mysqlSchema, mysqlStore } from '../../../../lib/stores/sql/mysql/index.js';
import { onceInTransaction } from '../../../../lib/transaction/index.js';
import { MysqlServer } from '../../../../tools/servers/mysql-server.js';
import { storeOpener, useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { take } from '../../../support/stores/requests.js';
import { HOUR } from '../sql/sql-fixture.js';
import { expectLocksOfAnyText, expectRecordsOfAnyText, TEXTS } from '../sql/sql-text.js';

const PACKET = 64 * 2 ** 20;
const server = await MysqlServer.start({ args: ['--sql-mode=', '--innodb-buffer-pool-size=128M'] });
const admin = await mysql.createConnection({ uri: server.url, multipleStatements: true });
afterAll(async () => {
  await admin.end();
  await server.stop();
});
const cleanUps = useCleanUps();
const open = storeOpener(cleanUps);
const options = { commandTimeout: '30s', connectTimeout: '30s', connection: server.url } as const;

beforeEach(async () => {
  await admin.query(`DROP DATABASE test; CREATE DATABASE test CHARACTER SET latin1; USE test`);
  await admin.query(`${mysqlSchema({ feature: 'once' }).join(';')}; SET GLOBAL max_allowed_packet = ${PACKET}`);
});

/** Runs `onceInTransaction()` in a transaction of a new connection. */
async function once(key: string, result: string, charset = 'utf8mb4') {
  const tx = await mysql.createConnection({ uri: server.url, charset });
  cleanUps.push(() => tx.destroy());
  await tx.beginTransaction();
  const outcome = await onceInTransaction(tx, key, { maxSize: PACKET }, () => result);
  await tx.commit();
  return outcome;
}

describe.each(['latin1', 'utf8_general_ci', 'gbk', 'utf8mb4'])('a %s connection to a latin1 database', (charset) => {
  const withCharset = { ...options, connection: { uri: server.url, charset } };

  it('keeps locks with any key and label', async () => {
    await expectLocksOfAnyText(await open(mysqlStore(withCharset)), await open(mysqlStore(withCharset)));
  });

  it('keeps records with any key and content', async () => {
    await expectRecordsOfAnyText(await open(mysqlRecords(withCharset)));
    for (const text of TEXTS) {
      await once(text, text, charset);
      expect(await once(text, 'again', charset)).toEqual({ first: false, result: text });
    }
  });
});

describe('a value above 16 MB', () => {
  const large = 'x'.repeat(17_000_000);

  it('is replayed whole from a record, also after max_allowed_packet was lowered', async () => {
    const records = await open(mysqlRecords(options));
    await records.acquire('key', 'first', '', HOUR);
    await records.complete('key', 'first', large, HOUR);
    await admin.query(`SET GLOBAL max_allowed_packet = ${2 ** 20}`);

    for (const each of [records, await open(mysqlRecords(options))]) {
      const found = await each.acquire('key', 'second', '', HOUR);
      expect(found.state === 'completed' && found.response === large).toBe(true);
    }
  });

  it('is replayed whole by onceInTransaction()', async () => {
    await once('key', large);

    expect((await once('key', 'again')).result === large).toBe(true);
  });

  it('fails onceInTransaction() if it exceeds max_allowed_packet, and commits nothing', async () => {
    await admin.query(`SET GLOBAL max_allowed_packet = ${2 ** 20}`);

    await failureOf(once('key', large));

    expect(await once('key', 'again')).toEqual({ first: true, result: 'again' });
  });

  it('is refused as a list of holders, which leaves the present ones their lock', async () => {
    const store = await open(mysqlStore(options));
    // A long label takes the room of many holders.
    const shared = { mode: modeOf(Infinity), ttl: HOUR, label: large.slice(0, 8_200_000) };
    const holds = [await take(store, 'key', shared), await take(store, 'key', shared)];

    await expect(take(store, 'key', shared)).rejects.toThrow(/too many holders/);

    for (const hold of holds) expect(await hold.release()).toBe(true);
  });
});
