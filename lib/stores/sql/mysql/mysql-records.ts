import { duplicable, type RecordStore } from '../../../core/contract/index.js';
import { bytes, deleteUnlocked, NOW, ON_PRIMARY, text } from '../../../sql/mysql-fragments.js';
import { DEFAULT_TABLES } from '../../../sql/table-names.js';
import { readRecordOptions } from '../../common/records.js';
import { SqlRecords, type RecordStatements } from '../sql-records.js';
import { statement, type SqlResult } from '../statement.js';
import { readMysqlOptions, type MysqlStoreOptions } from './mysql-options.js';
import { mysqlServer } from './mysql-server.js';

/** The options of {@link mysqlRecords}. */
export type MysqlRecordsOptions = Pick<
  MysqlStoreOptions,
  'pool' | 'connection' | 'table' | 'createTable' | 'commandTimeout' | 'connectTimeout' | 'maxConnections'
>;

const LATER = `${NOW} + INTERVAL @ttl * 1000 MICROSECOND`;
const sql = (source: string) => statement('question', source);

/**
 * Creates a store for idempotency records in a MySQL or MariaDB table.
 *
 * @param options those of `mysqlStore()` that concern the connection and the table; `table` defaults to
 *   `'idempotency_record'`
 * @throws LockOptionsError when an option is missing, unknown or out of range
 */
export function mysqlRecords(options: MysqlRecordsOptions): RecordStore {
  return duplicable(() => createRecords(options));
}

function createRecords(options: MysqlRecordsOptions): RecordStore {
  const settings = readRecordOptions(readMysqlOptions, options, 'mysqlRecords', { table: DEFAULT_TABLES.records });
  return new SqlRecords(mysqlServer(settings), recordStatements);
}

function recordStatements(table: string): RecordStatements {
  const live = `${ON_PRIMARY} AND id = @id AND owner = @owner AND expires_at > ${NOW}`;
  // Assignments run from left to right, so `expires_at`, which the others test, comes last. A nonzero insert id means
  // that the row was live.
  const renewed = ['owner', 'fingerprint', 'response', 'expires_at'].map(
    (column) => `${column} = IF(expires_at <= ${NOW}, VALUES(${column}), ${column})`,
  );
  const key = `lock_key = IF(expires_at <= ${NOW}, VALUES(lock_key), IF(LAST_INSERT_ID(1), lock_key, lock_key))`;
  const unexpired = `${ON_PRIMARY} AND id = @id AND expires_at > ${NOW}`;
  const read = sql(`
    SELECT owner, ${bytes('fingerprint')} AS fingerprint, ${bytes('response')} AS response
    FROM ${table} WHERE ${unexpired}`);
  return {
    read,
    take: sql(`
      INSERT INTO ${table} (id, lock_key, owner, fingerprint, response, expires_at)
      VALUES (IF(${ON_PRIMARY}, @id, NULL), ${text('@key')}, @owner, @fingerprint, NULL, ${LATER})
      ON DUPLICATE KEY UPDATE ${[key, ...renewed].join(', ')}`),
    hasTaken: ({ insertId }: SqlResult) => insertId === 0n,
    complete: sql(
      `UPDATE ${table} SET owner = NULL, response = ${text('@response')}, expires_at = ${LATER} WHERE ${live}`,
    ),
    release: sql(`DELETE FROM ${table} WHERE ${live}`),
    extend: sql(`UPDATE ${table} SET expires_at = ${LATER} WHERE ${live}`),
    inspect: read,
    forget: sql(`DELETE FROM ${table} WHERE ${unexpired} AND owner IS NULL AND response IS NOT NULL`),
    sweep: sql(deleteUnlocked(table, 'id', `${ON_PRIMARY} AND expires_at <= ${NOW} ORDER BY expires_at`, '@limit')),
  };
}
