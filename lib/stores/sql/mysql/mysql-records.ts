import { duplicable, type RecordStore } from '../../../core/contract/index.js';
import { bytes, deleteUnlocked, later, NOW, ON_PRIMARY, text } from '../../../sql-access/mysql-fragments.js';
import { DEFAULT_TABLES } from '../../../sql-access/table-names.js';
import { acquired, EXPIRED_LEASE_RETENTION_MS, readRecordOptions } from '../../common/records.js';
import { SqlRecords, type RecordStatements } from '../sql-records.js';
import { statement, type SqlResult } from '../statement.js';
import { mysqlDatabase } from './mysql-database.js';
import { readMysqlOptions, type MysqlStoreOptions } from './mysql-options.js';

/** The options of {@link mysqlRecords}. */
export type MysqlRecordsOptions = Omit<MysqlStoreOptions, 'pollInterval'>;

const LATER = later('@ttl');
/** The insert id of an acquisition. Inserting a new row leaves it at 0. */
const FOUND = { free: 0n, live: 1n, expiredLease: 2n };
const sql = (source: string) => statement('question', source);

/**
 * Creates a store for idempotency records in a MySQL or MariaDB table, by default `idempotency_record`.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function mysqlRecords(options: MysqlRecordsOptions): RecordStore {
  return duplicable(() => {
    const settings = readRecordOptions(readMysqlOptions, options, 'mysqlRecords', { table: DEFAULT_TABLES.records });
    return new SqlRecords(mysqlDatabase(settings), recordStatements);
  });
}

function recordStatements(table: string): RecordStatements {
  const live = `${ON_PRIMARY} AND id = @id AND owner = @owner AND expires_at > ${NOW}`;
  // Assignments run from left to right, so `expires_at`, which the others test, comes last.
  const renewed = ['owner', 'fingerprint', 'response', 'expires_at'].map(
    (column) => `${column} = IF(expires_at <= ${NOW}, VALUES(${column}), ${column})`,
  );
  const found = `IF(expires_at <= ${NOW},
    IF(owner <> VALUES(owner), ${FOUND.expiredLease}, ${FOUND.free}), ${FOUND.live})`;
  const key = `lock_key = IF(LAST_INSERT_ID(${found}) = ${FOUND.live}, lock_key, VALUES(lock_key))`;
  const sweepable = `${ON_PRIMARY} AND expires_at <= ${NOW}
    AND (owner IS NULL OR expires_at <= ${NOW} - INTERVAL ${EXPIRED_LEASE_RETENTION_MS * 1_000} MICROSECOND)`;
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
    grantOf: ({ insertId }: SqlResult) =>
      insertId === FOUND.free || insertId === FOUND.expiredLease
        ? acquired(insertId === FOUND.expiredLease)
        : undefined,
    complete: sql(
      `UPDATE ${table} SET owner = NULL, response = ${text('@response')}, expires_at = ${LATER} WHERE ${live}`,
    ),
    release: sql(`DELETE FROM ${table} WHERE ${live}`),
    extend: sql(`UPDATE ${table} SET expires_at = ${LATER} WHERE ${live}`),
    inspect: read,
    forget: sql(`DELETE FROM ${table} WHERE ${unexpired} AND owner IS NULL AND response IS NOT NULL`),
    sweep: sql(deleteUnlocked(table, 'id', `${sweepable} ORDER BY expires_at`, '@limit')),
  };
}
