import { deleteUnlocked, DURABLY, nextToken } from '../../../sql-access/postgres-fragments.js';
import { readBigint, readBoolean, readText, unlessNull } from '../../../sql-access/results.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import {
  readRenewals,
  type HashedLease,
  type HashedOwner,
  type LockBatches,
  type LockDialect,
  type LockStatements,
} from '../locks/lock-dialect.js';
import type { Renewals } from '../locks/lock-table.js';
import { bind, parameters, statement, type RunSql, type SqlResult, type Statement } from '../statement.js';
import { isRowError } from './postgres-errors.js';
import { dequeueStatement, PostgresHolders, withoutFlush } from './postgres-holders.js';

/** Long enough for another process's acquisition to commit. */
const BATCH_LOCK_TIMEOUT = '20ms';

// now() would return the start of the transaction.
const NOW = 'clock_timestamp()';
const MS_NOW = '(EXTRACT(EPOCH FROM clock.now) * 1000)::float8::text';
const MAX_TICKET = '9223372036854775807';

const sql = (text: string): Statement => statement('dollar', text);
const ms = (interval: string): string => `(EXTRACT(EPOCH FROM (${interval})) * 1000)::float8::text`;
/** The subqueries hide the arrays' length, so that the server keeps one plan for all batches. */
const unnest = (...types: string[]): string =>
  `unnest(${types.map((type, index) => `(SELECT $${index + 1}::${type}[])`).join(', ')})`;

interface PostgresStatements extends LockStatements {
  /** `@id @owner`. */
  readonly abandon: Statement;
  /**
   * Takes arrays of ids, owners and ttls. Skips locked rows, because waiting for one would cost all others their
   * renewal.
   */
  readonly renewal: string;
  /**
   * Takes arrays of ids, keys, owners, labels and ttls. An insert cannot skip an uncommitted row, so it waits for up to
   * {@link BATCH_LOCK_TIMEOUT}, in the order of the ids to avoid deadlocks.
   */
  readonly acquireBatch: string;
  /** Takes arrays of ids and owners. `live` is NULL for a row that was locked and skipped. */
  readonly releaseBatch: string;
}

/** The lock table on PostgreSQL. */
export class PostgresLocks implements LockDialect {
  readonly batches: LockBatches = {
    acquire: async (run, acquisitions) => {
      const columns = columnsOf(acquisitions, ['id', 'key', 'owner', 'label', 'ttl']);
      const won = rowsById(await run(this.statements.acquireBatch, columns));
      return acquisitions.map(({ id }) => {
        const row = won.get(id.toString('hex'));
        return row && readBigint(row['fence'], 'fence');
      });
    },
    release: async (run, owners) => {
      const found = rowsById(await run(this.statements.releaseBatch, columnsOf(owners, ['id', 'owner'])));
      return owners.map(({ id }) => {
        const row = found.get(id.toString('hex'));
        return row === undefined ? false : unlessNull(row['live'], 'live', readBoolean);
      });
    },
    isKeyError: isRowError,
  };
  readonly statements: PostgresStatements;
  readonly holders: PostgresHolders;

  constructor(names: LockTables, channel: string) {
    this.statements = lockStatements(names, channel);
    this.holders = new PostgresHolders(names, channel);
  }

  readFence({ rows }: SqlResult): bigint | undefined {
    return rows[0] && readBigint(rows[0]['fence'], 'fence');
  }

  wasLive({ rows }: SqlResult): boolean {
    return rows[0] !== undefined && readBoolean(rows[0]['live'], 'live');
  }

  async abandon(run: RunSql, owner: HashedOwner): Promise<void> {
    const { abandon } = this.statements;
    await run(abandon.text, parameters(abandon, owner));
  }

  async renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals> {
    const { rows } = await run(this.statements.renewal, columnsOf(leases, ['id', 'owner', 'ttl']));
    return readRenewals(rows);
  }
}

function lockStatements(names: LockTables, channel: string): PostgresStatements {
  const { lock, waiter } = names;
  const later = (span: string): string => `${NOW} + ${span}::float8 * interval '1 millisecond'`;

  // A live row decides before the queue does: its owner may have missed the reply, and others must not lock it, or a
  // renewal would skip it.
  const mayAcquire = (id: string, owner: string, blocks: string): string => `
    ${DURABLY} AND COALESCE(
      (SELECT live.owner = ${owner} FROM ${lock} AS live WHERE live.id = ${id} AND live.expires_at > ${NOW}),
      NOT EXISTS (
        SELECT FROM ${waiter} AS queued
        WHERE queued.id = ${id} AND queued.expires_at > ${NOW} AND ${blocks}
      )
    )`;
  // The token is issued in RETURNING, with the row locked, or it could be lower than a previous holder's.
  const upsert = (rows: string): string => `
    INSERT INTO ${lock} AS held (id, key, owner, label, holders, acquired_at, expires_at) ${rows}
    ON CONFLICT (id) DO UPDATE SET key = excluded.key, owner = excluded.owner, label = excluded.label,
      holders = excluded.holders, acquired_at = excluded.acquired_at, expires_at = excluded.expires_at
    WHERE held.expires_at <= ${NOW} OR held.owner = excluded.owner
    RETURNING ${nextToken(names)} AS fence`;
  const acquire = (blocks: string): string =>
    upsert(`
      SELECT @id::bytea, @key::text, @owner::text, @label::text, NULL::text, ${NOW}, ${later('@ttl')}
      WHERE ${mayAcquire('@id', '@owner', blocks)}`);

  /** The notification shares a column with `value`, because each column has a cost in pg. */
  const notifyFirst = (value: string, id = '@id'): string => `concat(${value}, (
      SELECT pg_notify('${channel}', head.owner)::text FROM (
        SELECT queued.owner FROM ${waiter} AS queued
        WHERE queued.id = ${id} AND queued.expires_at > ${NOW} ORDER BY queued.ticket LIMIT 1
      ) AS head
    ))`;
  const removal = (condition: string): string => `
    DELETE FROM ${lock} WHERE id = @id AND ${condition} RETURNING ${notifyFirst(`(expires_at > ${NOW})::text`)} AS live`;

  // A read-only server refuses this, so that a connection to a demoted primary cannot report an outdated state.
  const onPrimary = `WITH on_primary AS (DELETE FROM ${lock} WHERE false)`;

  const inspection = (condition: string): string => `${onPrimary}
      SELECT held.key, held.owner, held.label, held.holders, ${ms('clock.now - held.acquired_at')} AS age,
        ${ms('held.expires_at - clock.now')} AS remaining, ${MS_NOW} AS now, (
          SELECT count(*)::text FROM ${waiter} AS queued WHERE queued.id = held.id AND queued.expires_at > clock.now
        ) AS waiters
      FROM (SELECT ${NOW} AS now) AS clock JOIN ${lock} AS held ON ${condition} AND held.expires_at > clock.now`;

  const enqueue = sql(`
    INSERT INTO ${waiter} (id, owner, holder_limit, expires_at)
    SELECT @id::bytea, owner, holder_limit, ${later('@life')}
    FROM unnest(@owners::text[], @limits::bigint[]) WITH ORDINALITY AS given (owner, holder_limit, ordinal) ORDER BY ordinal
    ON CONFLICT (owner) DO UPDATE SET expires_at = excluded.expires_at`);

  const dequeue = dequeueStatement(names, channel);

  return {
    acquire: sql(acquire('queued.owner <> @owner')),
    transfer: sql(`
      UPDATE ${lock} AS held SET owner = @owner, label = @label, holders = NULL, expires_at = ${later('@ttl')}
      WHERE id = @id AND owner = @before AND expires_at > ${NOW} AND ${DURABLY}
      RETURNING ${notifyFirst(nextToken(names))} AS fence`),
    acquireInTurn: sql(`
      WITH won AS (${acquire(`queued.owner <> @owner AND queued.ticket < COALESCE(
        (SELECT mine.ticket FROM ${waiter} AS mine WHERE mine.owner = @owner), ${MAX_TICKET})`)}
      ), left_queue AS (
        DELETE FROM ${waiter} WHERE owner = @owner AND EXISTS (SELECT FROM won)
      )
      SELECT fence FROM won`),
    readState: sql(`${onPrimary}
      SELECT ${MS_NOW} AS now, held.owner, held.label, held.holders, ${ms('held.expires_at - clock.now')} AS remaining, (
        SELECT count(*)::text FROM ${waiter} AS queued
        WHERE queued.id = @id AND queued.expires_at > clock.now AND queued.ticket < COALESCE(mine.ticket, ${MAX_TICKET})
      ) AS ahead, ${ms('mine.expires_at - clock.now')} AS ticket
      FROM (SELECT ${NOW} AS now) AS clock
      LEFT JOIN ${lock} AS held ON held.id = @id AND held.expires_at > clock.now
      LEFT JOIN ${waiter} AS mine ON mine.owner = @owner`),
    snapshot: sql(`${onPrimary}, clock AS (SELECT ${NOW} AS now)
      SELECT ${MS_NOW} AS now, owner, label, holders, ${ms('expires_at - clock.now')} AS remaining, holder_limit::text
      FROM clock, LATERAL (
        SELECT NULL::bigint AS ticket, held.owner, held.label, held.holders, held.expires_at, NULL::bigint AS holder_limit
        FROM (SELECT) AS one LEFT JOIN ${lock} AS held ON held.id = @id AND held.expires_at > clock.now
        UNION ALL
        SELECT ticket, owner, NULL, NULL, expires_at, holder_limit FROM ${waiter} WHERE id = @id AND expires_at > clock.now
      ) AS found ORDER BY ticket NULLS FIRST`),
    enqueue: (id, tickets, life) => [
      bind(enqueue, { id, life, owners: tickets.map(({ owner }) => owner), limits: tickets.map(({ limit }) => limit) }),
    ],
    dequeue: (id, owners) => bind(dequeue, { id, owners }),
    acquireDequeues: true,
    release: sql(removal(`owner = @owner AND ${withoutFlush('expires_at')}`)),
    forceRelease: sql(removal(`expires_at > ${NOW}`)),
    abandon: sql(`
        WITH mine AS (
          DELETE FROM ${waiter} WHERE owner = @owner RETURNING 1
        ), gone AS (
          DELETE FROM ${lock} WHERE id = @id AND owner = @owner RETURNING 1
        ), head AS (
          SELECT queued.owner FROM ${waiter} AS queued
          WHERE queued.id = @id AND queued.expires_at > ${NOW} AND queued.owner <> @owner
            AND (EXISTS (SELECT FROM mine) OR EXISTS (SELECT FROM gone))
          ORDER BY queued.ticket LIMIT 1
        )
        SELECT pg_notify('${channel}', owner)::text FROM head`),
    inspect: sql(inspection('held.id = @id')),
    list: sql(
      `${inspection("starts_with(held.key, @prefix) AND NOT (starts_with(held.key, @exclude) AND @exclude <> '')")} LIMIT @limit`,
    ),
    sweepRange: sql(
      `SELECT encode(id, 'hex') AS last_id FROM ${lock} WHERE id > @after ORDER BY id LIMIT 1 OFFSET @offset`,
    ),
    sweepLocks: sql(deleteUnlocked(lock, 'id', `id > @after AND id <= @last AND expires_at <= ${NOW}`, '@limit')),
    sweepTickets: sql(deleteUnlocked(waiter, 'owner', `expires_at <= ${NOW}`, '@limit')),
    acquireBatch: `${upsert(`
      SELECT requested.id, requested.key, requested.owner, requested.label, NULL, ${NOW}, ${later('requested.ttl')}
      FROM ${unnest('bytea', 'text', 'text', 'text', 'float8')} AS requested (id, key, owner, label, ttl)
      WHERE (SELECT set_config('lock_timeout', '${BATCH_LOCK_TIMEOUT}', true)) IS NOT NULL
        AND ${mayAcquire('requested.id', 'requested.owner', 'queued.owner <> requested.owner')}
      ORDER BY requested.id`)}, encode(held.id, 'hex') AS id`,
    releaseBatch: `
      WITH found AS MATERIALIZED (
        SELECT requested.id, (
          SELECT true FROM ${lock} AS held WHERE held.id = requested.id AND held.owner = requested.owner FOR UPDATE SKIP LOCKED
        ) AS locked
        FROM ${unnest('bytea', 'text')} AS requested (id, owner)
        WHERE requested.owner = (SELECT held.owner FROM ${lock} AS held WHERE held.id = requested.id)
      ), released AS (
        DELETE FROM ${lock} AS held WHERE held.id = ANY (ARRAY(SELECT id FROM found WHERE locked))
        RETURNING held.id, held.expires_at, ${notifyFirst(`(held.expires_at > ${NOW})::text`, 'held.id')} AS live
      )
      SELECT encode(id, 'hex') AS id, live FROM found LEFT JOIN released USING (id)
      WHERE (SELECT ${withoutFlush('max(expires_at)')} FROM released)`,
    renewal: `
      WITH live AS MATERIALIZED (
        SELECT id, owner, ttl FROM unnest($1::bytea[], $2::text[], $3::float8[]) AS lease (id, owner, ttl)
        JOIN ${lock} USING (id, owner) WHERE expires_at > ${NOW}
      ), locked AS MATERIALIZED (
        SELECT id, ttl FROM live JOIN ${lock} AS held USING (id, owner) FOR UPDATE OF held SKIP LOCKED
      ), renewed AS (
        UPDATE ${lock} AS held SET expires_at = ${NOW} + locked.ttl * interval '1 millisecond'
        FROM locked WHERE held.id = locked.id AND held.expires_at > ${NOW} AND ${DURABLY} RETURNING held.owner
      )
      SELECT owner, (owner IN (SELECT owner FROM renewed))::text AS renewed FROM live`,
  };
}

function columnsOf<T>(items: readonly T[], fields: readonly (keyof T)[]): unknown[][] {
  return fields.map((field) => items.map((item) => item[field]));
}

function rowsById({ rows }: SqlResult): Map<string, SqlResult['rows'][number]> {
  return new Map(rows.map((row) => [readText(row['id'], 'id'), row]));
}
