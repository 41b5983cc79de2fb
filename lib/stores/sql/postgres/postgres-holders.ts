import { DURABLY, nextToken } from '../../../sql-access/postgres-fragments.js';
import { notUnderstood, readBigint, readText } from '../../../sql-access/results.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { ENTRY_START, newVersion } from '../locks/holder-list.js';
import type { HashedJoin, HolderDialect } from '../locks/lock-dialect.js';
import type { HolderUpdate } from '../locks/lock-table.js';
import { parameters, statement, type RunSql, type Statement } from '../statement.js';

/**
 * An always-true condition that lets a release commit without waiting for the disk or a standby. The next grant flushes
 * it, so a crash can only bring back a lock that nobody has taken since. A lease whose `expiry` is over a minute away
 * would then block its key for too long, so its release does wait.
 */
export const withoutFlush = (expiry: string): string => `CASE WHEN ${expiry} <= clock_timestamp() + interval '1 minute'
  THEN set_config('synchronous_commit', 'off', true) IS NOT NULL ELSE true END`;

const msOf = (time: string): string => `(EXTRACT(EPOCH FROM ${time}) * 1000)::float8`;
const timeOf = (ms: string): string => `to_timestamp(${ms} / 1000)`;
/** The rule of `holdersIn()`. A limit of 0 is unlimited, and as a minimum it keeps readers and permits apart. */
const fit = (over = ''): string => `(max(holder_limit) ${over} = 0 OR count(*) ${over} <= min(holder_limit) ${over})`;

/**
 * Selects the live holders of `row` as `liveHolders()` does. An exclusive lock is one unknown entry, whose `owner` is
 * NULL. The fields are cut from the text, because the JSON operators fail on a label that the database's encoding
 * lacks.
 */
function holdersOf(row: string, now: string): string {
  return `
    SELECT * FROM (
      SELECT entry, place, CASE WHEN known THEN split_part(entry, '"', 2) END AS owner,
        CASE WHEN known THEN split_part(entry, ',', 2)::float8 ELSE 1 END AS holder_limit,
        CASE WHEN known THEN split_part(entry, ',', 4)::float8 ELSE ${msOf(`${row}.expires_at`)} END AS until
      FROM (
        SELECT value::text AS entry, place,
          CASE WHEN value::text ~ '${ENTRY_START}' THEN json_array_length(value) = 5 ELSE false END AS known
        FROM json_array_elements((CASE WHEN ${row}.holders LIKE '[_%]' THEN ${row}.holders ELSE '[0]' END)::json)
          WITH ORDINALITY AS listed (value, place)
        WHERE ${msOf(`${row}.expires_at`)} > ${now} OFFSET 0
      ) AS checked
    ) AS parsed WHERE until > ${now}`;
}

/** Notifies every waiter that fits beside `holders`, except those in the array `gone`. */
function notifyNext({ waiter }: LockTables, channel: string, holders: string, gone: string): string {
  return `(
    SELECT count(pg_notify('${channel}', owner)::text)::text FROM (
      SELECT owner, ${fit('OVER (ORDER BY ticket NULLS FIRST)')} AS fits FROM (
        SELECT NULL::text AS owner, NULL::bigint AS ticket, holder_limit FROM (${holders}) AS holder
        UNION ALL
        SELECT owner, ticket, holder_limit FROM ${waiter}
        WHERE id = @id AND expires_at > clock_timestamp() AND owner <> ALL(${gone})
      ) AS everyone
    ) AS line WHERE fits AND owner IS NOT NULL
  )`;
}

const CLOCK = `SELECT ${msOf('clock_timestamp()')} AS now`;

/** Does not lock the row. */
const currentHolders = ({ lock }: LockTables): string =>
  `SELECT holder.* FROM clock, ${lock} AS seen, LATERAL (${holdersOf('seen', 'clock.now')}) AS holder WHERE seen.id = @id`;

/** `@id @owners`. Removes tickets, and notifies the waiters for which that makes room. */
export function dequeueStatement(names: LockTables, channel: string): Statement {
  return statement(
    'dollar',
    `WITH clock AS MATERIALIZED (${CLOCK}), gone AS (DELETE FROM ${names.waiter} WHERE owner = ANY(@owners::text[]))
    SELECT ${notifyNext(names, channel, currentHolders(names), '@owners::text[]')} AS notified`,
  );
}

export class PostgresHolders implements HolderDialect {
  readonly #join: Statement;
  readonly #update: Statement;

  constructor(names: LockTables, channel: string) {
    this.#join = statement('dollar', joinStatement(names, channel));
    this.#update = statement('dollar', updateStatement(names, channel));
  }

  async join(run: RunSql, { joiners, ...row }: HashedJoin): Promise<bigint | undefined> {
    const values = {
      ...row,
      version: newVersion(),
      owners: joiners.map(({ owner }) => owner),
      limits: joiners.map(({ limit }) => limit),
      ttls: joiners.map(({ ttl }) => ttl),
      labels: joiners.map(({ label }) => label),
    };
    const [won] = (await run(this.#join.text, parameters(this.#join, values))).rows;
    return won && readBigint(won['fence'], 'fence') - BigInt(joiners.length - 1);
  }

  async update(run: RunSql, id: Buffer, updates: readonly HolderUpdate[]): Promise<string[]> {
    const values = {
      id,
      version: newVersion(),
      owners: updates.map(({ owner }) => owner),
      ttls: updates.map(({ ttl }) => ttl ?? 0),
    };
    const [reply] = (await run(this.#update.text, parameters(this.#update, values))).rows;
    if (reply === undefined) throw notUnderstood(reply, 'row');
    return readText(reply['owners'], 'owners').split(',');
  }
}

/**
 * Returns the last fencing token, or no row if the joiners do not fit. That is also checked before the row is locked,
 * because the renewal of an exclusive lock would skip a locked row.
 */
function joinStatement(names: LockTables, channel: string): string {
  const { lock, waiter } = names;
  const withJoiners = (holders: string): string => `
    SELECT entry, place, holder_limit, until, false AS is_new FROM (${holders}) AS holder
    WHERE owner IS NULL OR owner <> ALL(@owners::text[])
    UNION ALL SELECT entry, place, holder_limit, until, true FROM joiner`;
  const locked = withJoiners(holdersOf('held', '(SELECT now FROM clock)'));
  const columns = `'[' || string_agg(entry, ',' ORDER BY is_new, place) || ']', ${timeOf('max(until)')}`;
  return `
    WITH clock AS MATERIALIZED (${CLOCK}), joiner AS MATERIALIZED (
      SELECT '[' || concat_ws(',', to_json(owner), holder_limit, now, now + ttl, label) || ']' AS entry, place,
        holder_limit, now + ttl AS until
      FROM clock, unnest(
        (SELECT @owners::text[]), (SELECT @limits::bigint[]), (SELECT @ttls::float8[]), (SELECT @labels::text[])
      ) WITH ORDINALITY AS given (owner, holder_limit, ttl, label, place)
    ), expected AS MATERIALIZED (${withJoiners(currentHolders(names))}
    ), won AS (
      INSERT INTO ${lock} AS held (id, key, owner, label, acquired_at, holders, expires_at)
      SELECT @id::bytea, @key::text, @version::text, @label::text, clock_timestamp(), ${columns}
      FROM expected WHERE is_new HAVING (SELECT ${fit()} FROM expected) AND ${DURABLY}
      ON CONFLICT (id) DO UPDATE SET owner = excluded.owner, label = excluded.label, acquired_at = excluded.acquired_at,
        (holders, expires_at) = (SELECT ${columns} FROM (${locked}) AS everyone)
      WHERE (SELECT ${fit()} FROM (${locked}) AS everyone)
      RETURNING (SELECT max(${nextToken(names)}::bigint)::text FROM joiner WHERE held.owner = @version) AS fence
    ), served AS (
      DELETE FROM ${waiter} WHERE owner = ANY(@owners::text[]) AND EXISTS (SELECT FROM won)
    )
    SELECT fence, ${notifyNext(names, channel, 'SELECT holder_limit FROM expected', '@owners::text[]')} AS notified
    FROM won`;
}

/**
 * Returns the `owners` that were holders. A ttl of 0 releases, because `array_nulls` may be off. The clock is read
 * after the row is locked, so no lease is revived.
 */
function updateStatement(names: LockTables, channel: string): string {
  const { lock } = names;
  const field = (index: number): string => `split_part(entry, ',', ${index})`;
  const start = `concat_ws(',', ${field(1)}, ${field(2)}, ${field(3)}, '')`;
  return `
    WITH shared AS MATERIALIZED (
      SELECT holders, expires_at FROM ${lock} WHERE id = @id AND holders IS NOT NULL FOR UPDATE
    ), clock AS MATERIALIZED (${CLOCK} FROM (SELECT count(*) FROM shared) AS locked
    ), live AS MATERIALIZED (
      SELECT holder.*, given.owner IS NOT NULL AS is_given, clock.now + NULLIF(ttl, 0) AS renewed
      FROM clock, shared, LATERAL (${holdersOf('shared', 'clock.now')}) AS holder
      LEFT JOIN unnest((SELECT @owners::text[]), (SELECT @ttls::float8[])) AS given (owner, ttl) USING (owner)
    ), kept AS MATERIALIZED (
      SELECT place, holder_limit, COALESCE(renewed, until) AS until, CASE WHEN is_given
        THEN ${start} || renewed || substr(entry, length(${start} || ${field(4)}) + 1) ELSE entry END AS entry
      FROM live WHERE NOT is_given OR renewed IS NOT NULL
    ), next AS MATERIALIZED (
      SELECT '[' || string_agg(entry, ',' ORDER BY place) || ']' AS holders, max(until) AS until FROM kept
      HAVING EXISTS (SELECT FROM live WHERE is_given)
        AND CASE WHEN EXISTS (SELECT FROM live WHERE renewed IS NOT NULL) THEN ${DURABLY} ELSE ${withoutFlush('(SELECT expires_at FROM shared)')} END
    ), written AS (
      UPDATE ${lock} SET owner = @version, holders = next.holders, expires_at = ${timeOf('next.until')}
      FROM next WHERE id = @id AND next.holders IS NOT NULL
    ), emptied AS (
      DELETE FROM ${lock} WHERE id = @id AND (SELECT holders IS NULL FROM next)
    )
    SELECT COALESCE(string_agg(owner, ','), '') AS owners, CASE WHEN bool_or(renewed IS NULL)
      THEN ${notifyNext(names, channel, 'SELECT holder_limit FROM kept', "'{}'::text[]")} END AS notified
    FROM live WHERE is_given`;
}
