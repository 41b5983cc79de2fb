import { duplicable, type RecordStore } from '../../../core/contract/index.js';
import { deleteUnlocked, DURABLY } from '../../../sql-access/postgres-fragments.js';
import { DEFAULT_TABLES } from '../../../sql-access/table-names.js';
import { EXPIRED_LEASE_RETENTION_MS, readRecordOptions } from '../../common/records.js';
import { SqlRecords, type RecordStatements } from '../sql-records.js';
import { statement } from '../statement.js';
import { postgresDatabase } from './postgres-database.js';
import { readPostgresOptions, type PostgresStoreOptions } from './postgres-options.js';

/** The options of {@link postgresRecords}. */
export type PostgresRecordsOptions = Omit<PostgresStoreOptions, 'pollInterval' | 'keepAlive'>;

const NOW = 'clock_timestamp()';
const LATER = `${NOW} + @ttl::float8 * interval '1 millisecond'`;
const sql = (text: string) => statement('dollar', text);

/**
 * Creates a store for idempotency records in a PostgreSQL table, by default `idempotency_record`.
 *
 * @throws LockOptionsError when an option is invalid
 */
export function postgresRecords(options: PostgresRecordsOptions): RecordStore {
  return duplicable(() => {
    const settings = readRecordOptions(readPostgresOptions, options, 'postgresRecords', {
      table: DEFAULT_TABLES.records,
    });
    return new SqlRecords(postgresDatabase(settings), (table) => recordStatements(table, settings.channel));
  });
}

function recordStatements(table: string, channel: string): RecordStatements {
  const live = `id = @id AND owner = @owner AND expires_at > ${NOW} AND ${DURABLY}`;
  // Notifies only when there is a waiter, because the server serializes transactions that send notifications.
  const announced = `CASE WHEN awaited THEN pg_notify('${channel}', encode(id, 'hex'))::text END AS announced`;
  const sweepable = `expires_at <= now()
    AND (owner IS NULL OR expires_at <= now() - interval '${EXPIRED_LEASE_RETENTION_MS} milliseconds')`;
  return {
    // One round trip. Returns no row if the call in progress ends while its record is being marked as awaited.
    read: sql(`
      WITH stored AS (
        SELECT owner, fingerprint, response, awaited, expires_at FROM ${table} WHERE id = @id
      ), found AS (
        SELECT * FROM stored WHERE expires_at > ${NOW}
      ), taken AS (
        INSERT INTO ${table} AS ended (id, key, owner, fingerprint, expires_at)
        SELECT @id::bytea, @key::text, @owner::text, @fingerprint::text, ${LATER}
        WHERE NOT EXISTS (SELECT FROM found) AND ${DURABLY}
        ON CONFLICT (id) DO UPDATE SET key = excluded.key, owner = excluded.owner, fingerprint = excluded.fingerprint, response = NULL,
          awaited = false, expires_at = excluded.expires_at
        WHERE ended.expires_at <= ${NOW}
        RETURNING owner, fingerprint, response
      ), marked AS (
        UPDATE ${table} SET awaited = true
        WHERE id = @id AND owner <> @owner AND NOT awaited AND expires_at > ${NOW} AND EXISTS (SELECT FROM found)
        RETURNING 1
      )
      SELECT owner, fingerprint, response, (SELECT owner FROM stored) AS replaced FROM taken
      UNION ALL
      SELECT owner, fingerprint, response, NULL FROM found
      WHERE owner IS NULL OR owner = @owner OR awaited OR EXISTS (SELECT FROM marked)`),
    complete: sql(`
      UPDATE ${table} SET owner = NULL, response = @response, expires_at = ${LATER} WHERE ${live} RETURNING ${announced}`),
    release: sql(`DELETE FROM ${table} WHERE ${live} RETURNING ${announced}`),
    extend: sql(`UPDATE ${table} SET expires_at = ${LATER} WHERE ${live}`),
    inspect: sql(`SELECT owner, fingerprint, response FROM ${table} WHERE id = @id AND expires_at > ${NOW}`),
    forget: sql(`
      DELETE FROM ${table} WHERE id = @id AND expires_at > ${NOW} AND owner IS NULL AND response IS NOT NULL`),
    // An index cannot be searched for the volatile clock_timestamp(). Without ORDER BY, the planner may expect a
    // sequential scan to reach the limit early.
    sweep: sql(deleteUnlocked(table, 'id', `${sweepable} ORDER BY expires_at`, '@limit')),
  };
}
