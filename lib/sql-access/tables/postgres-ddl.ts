import { readBoolean, readText } from '../results.js';
import { READ_WRITE, table, tableBody, type ServerDdl, type SqlObject, type TableSet } from './declaration.js';

const ID = 'bytea PRIMARY KEY';
const TEXT = 'text NOT NULL';
const TIME = 'timestamptz NOT NULL';
// Free space on each page allows HOT updates, so that renewals do not touch the index.
const storage = 'fillfactor = 70';

/**
 * Without these parameters, VACUUM would truncate an empty table under an exclusive lock. A standby replays that lock,
 * and cancels the queries in its way, such as those of `pg_dump`. A TOAST table does not inherit the setting.
 */
const NEVER_TRUNCATED = 'vacuum_truncate = false, toast.vacuum_truncate = false';

function postgresObjects({ feature, tables }: TableSet): SqlObject[] {
  const tokens: SqlObject[] = [
    { kind: 'SEQUENCE', name: tables.fence },
    { kind: 'FUNCTION', name: tables.nextToken },
  ];
  switch (feature) {
    case 'locks':
      return [
        ...tokens,
        table(
          tables.lock,
          { id: ID, key: TEXT, owner: TEXT, label: TEXT, holders: 'text', acquired_at: TIME, expires_at: TIME },
          { storage },
        ),
        table(
          tables.waiter,
          {
            ticket: 'bigint GENERATED ALWAYS AS IDENTITY',
            id: 'bytea NOT NULL',
            owner: 'text PRIMARY KEY',
            holder_limit: 'bigint NOT NULL DEFAULT 1',
            expires_at: TIME,
          },
          { storage, index: 'id, ticket' },
        ),
      ];
    case 'records':
      return [
        table(
          tables.lock,
          {
            id: ID,
            key: TEXT,
            owner: 'text',
            fingerprint: TEXT,
            response: 'text',
            awaited: 'boolean NOT NULL DEFAULT false',
            expires_at: TIME,
          },
          { index: 'expires_at' },
        ),
      ];
    case 'transaction':
      return [...tokens, table(tables.lock, { key_hash: ID, lock_key: TEXT })];
    case 'once':
      return [table(tables.lock, { id: ID, key: TEXT, result: TEXT, expires_at: TIME }, { index: 'expires_at' })];
  }
}

/**
 * Issues a token: `max(last + 1, server clock in µs)`. The sequence covers a clock that steps back, and the clock
 * covers a sequence that has lost writes. The sequence must have no cache, or each session would get its own block of
 * values.
 *
 * `setval()` does not compare, so concurrent calls need a lock. Held until the commit, it would block all other keys,
 * so an exception releases it early; that does not roll back the sequence. The read-only check stops a transaction that
 * began before its server was demoted.
 */
const TOKEN_FUNCTION = `(fence regclass) RETURNS bigint LANGUAGE plpgsql SET lock_timeout = 0 AS $token$
DECLARE
  token bigint;
BEGIN
  IF current_setting('default_transaction_read_only')::boolean THEN
    RAISE read_only_sql_transaction USING MESSAGE = 'cannot issue a fencing token on a read-only server';
  END IF;
  PERFORM pg_advisory_xact_lock('pg_class'::regclass::oid::int, fence::oid::int);
  token := setval(fence, greatest(nextval(fence), (extract(epoch FROM clock_timestamp()) * 1000000)::bigint));
  RAISE SQLSTATE 'LK000'; -- releases the advisory lock
EXCEPTION WHEN SQLSTATE 'LK000' THEN
  RETURN token;
END
$token$`;

type Named = Pick<SqlObject, 'kind' | 'name'>;

function quote({ schema }: Pick<TableSet, 'schema'>, name: string): string {
  return schema === undefined ? `"${name}"` : `"${schema}"."${name}"`;
}

function signature(set: TableSet, { kind, name }: Named): string {
  return quote(set, name) + (kind === 'FUNCTION' ? '(regclass)' : '');
}

/** Yields NULL if the object does not exist. */
function oidOf(set: TableSet, object: Named): string {
  return `${object.kind === 'FUNCTION' ? 'to_regprocedure' : 'to_regclass'}('${signature(set, object)}')`;
}

function privilegesOf(object: SqlObject): readonly string[] {
  if (object.kind === 'TABLE') return object.privileges ?? READ_WRITE;
  return object.kind === 'SEQUENCE' ? ['UPDATE'] : ['EXECUTE'];
}

function creation(set: TableSet, object: SqlObject): string[] {
  const name = quote(set, object.name);
  if (object.kind !== 'TABLE')
    return [`CREATE ${object.kind} ${name}${object.kind === 'FUNCTION' ? TOKEN_FUNCTION : ''}`];
  const { storage, index } = object;
  return [
    `CREATE TABLE ${name} ${tableBody(object)} WITH (${storage ? `${storage}, ` : ''}${NEVER_TRUNCATED})`,
    ...(index ? [`CREATE INDEX ON ${name} (${index})`] : []),
  ];
}

// Checks first, because IF NOT EXISTS requires the CREATE privilege even when the object exists.
function creationIfMissing(set: TableSet, object: SqlObject): string {
  const oid = oidOf(set, object);
  const body = [...creation(set, object), `created := created || ${oid}::oid`].join(';\n');
  return `  IF ${oid} IS NULL THEN\n${body.replaceAll(/^/gm, '    ')};\n  END IF;`;
}

const GRANTEE = `COALESCE(NULLIF(grantee, 0)::regrole::text, 'PUBLIC')`;

/**
 * Whether a grant reaches a public API role of Supabase, Neon or PostgREST. Grantee 0 is PUBLIC. Other default
 * privileges stay, because backups depend on them.
 */
const REACHES_API = `EXISTS (
      SELECT FROM pg_roles AS api
      WHERE rolname IN ('anon', 'authenticated', 'anonymous', 'web_anon') AND grantee IN (api.oid, 0)
    )`;

/** Includes the sequence of a new table's identity column. */
const IS_NEW = `(oid = ANY (created) OR oid IN (SELECT objid FROM pg_depend WHERE refobjid = ANY (created) AND deptype = 'i'))`;

// Row-level security would not do instead: it covers neither TRUNCATE nor sequences, and hides rows without an error.
const CLOSE_TO_API = `  -- Default privileges may have opened the new objects to a public API. Existing objects keep their grants.
  FOR command IN
    SELECT DISTINCT concat('REVOKE ALL ON ', target, ' FROM ', ${GRANTEE})
    FROM (
      SELECT concat('TABLE ', oid::regclass), relowner, relacl FROM pg_class
      WHERE ${IS_NEW}
      UNION ALL
      SELECT concat('FUNCTION ', oid::regprocedure), proowner, COALESCE(proacl, acldefault('f', proowner)) FROM pg_proc
      WHERE oid = ANY (created)
    ) AS object (target, owner, acl), aclexplode(acl)
    WHERE grantee <> owner AND ${REACHES_API}
  LOOP
    EXECUTE command;
  END LOOP;`;

const SHARE_SEQUENCES = `  -- pg_dump reads sequences too, but default privileges often cover only tables, which show the same numbers.
  FOR command IN
    SELECT DISTINCT concat('GRANT SELECT ON SEQUENCE ', target, ' TO ', ${GRANTEE})
    FROM (SELECT oid::regclass FROM pg_class WHERE relkind = 'S' AND ${IS_NEW}) AS object (target),
      pg_class, aclexplode(relacl)
    WHERE oid = ANY (created) AND relkind = 'r' AND privilege_type = 'SELECT' AND grantee <> relowner
  LOOP
    EXECUTE command;
  END LOOP;`;

/** Only for migrations: in a store, creating the schema would hide a typo. */
export function schemaCreation(schema: string): string {
  const oid = `to_regnamespace('"${schema}"')`;
  return `DO $lock$
DECLARE
  other text;
BEGIN
  IF ${oid} IS NULL THEN
    CREATE SCHEMA "${schema}";
    FOR other IN SELECT DISTINCT ${GRANTEE} FROM pg_namespace, aclexplode(nspacl)
    WHERE oid = ${oid} AND grantee <> nspowner AND ${REACHES_API} LOOP
      EXECUTE concat('REVOKE ALL ON SCHEMA "${schema}" FROM ', other);
    END LOOP;
  END IF;
END
$lock$`;
}

/** Only a store can have a role of its own. The other features run in the application's transactions. */
function rowSecurityFix({ feature, schema }: TableSet, table: string): string {
  const disable = `all privileges on the table from PUBLIC and from API roles such as anon, and then run ALTER TABLE ${table} DISABLE ROW LEVEL SECURITY`;
  if (feature === 'once' || feature === 'transaction') return `Revoke ${disable}`;
  return `Give the store a role with BYPASSRLS that nothing else uses, and set schema: '${schema}'. Or revoke ${disable}`;
}

export const postgresDdl: ServerDdl = {
  // https://www.postgresql.org/docs/current/errcodes-appendix.html
  faults: { '42P01': 'missing', '42883': 'missing', '3F000': 'missing', '42501': 'denied', '42703': 'mismatch' },
  objects: postgresObjects,
  quote,

  // One statement, so that a public API never sees the objects with their default privileges.
  create: (set, objects) => [
    `DO $lock$
DECLARE
  created oid[] := '{}';
  command text;
BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('nestjs-distributed-lock schema'));
  -- Locking a catalog refreshes the session's cache, which may predate the objects of a concurrent run.
  PERFORM FROM pg_depend LIMIT 0;
${objects.map((object) => creationIfMissing(set, object)).join('\n')}
${CLOSE_TO_API}
${SHARE_SEQUENCES}
END
$lock$`,
  ],

  grant: (set, objects, role) => [
    ...(set.schema === undefined ? [] : [`GRANT USAGE ON SCHEMA "${set.schema}" TO "${role}"`]),
    ...objects.map(
      (object) => `GRANT ${privilegesOf(object).join(', ')} ON ${object.kind} ${signature(set, object)} TO "${role}"`,
    ),
  ],

  async find(query, set, object) {
    const oid = oidOf(set, object);
    const filtered = object.kind === 'TABLE' ? `row_security_active(${oid}::oid) IS TRUE` : 'false';
    const [row] = await query(`SELECT (${oid} IS NOT NULL)::text AS found, (${filtered})::text AS filtered`);
    if (!readBoolean(row?.['found'], 'found')) return undefined;
    if (!readBoolean(row?.['filtered'], 'filtered')) return { hazard: undefined };
    const name = quote(set, object.name);
    return {
      hazard: `row-level security on ${name} applies to this role, and would hide rows from it. ${rowSecurityFix(set, name)}`,
    };
  },

  async probe(query, set, object) {
    const check = `has_${object.kind.toLowerCase()}_privilege(${oidOf(set, object)}::oid, privilege)`;
    const rows = await query(
      `SELECT privilege FROM unnest('{${privilegesOf(object).join()}}'::text[]) AS privilege WHERE NOT ${check}`,
    );
    const name = quote(set, object.name);
    const lacking = rows.map((row) => readText(row['privilege'], 'privilege'));
    if (lacking.length > 0) return `the role lacks ${lacking.join(', ')} on ${name}`;
    if (object.kind === 'TABLE') await query(`SELECT ${Object.keys(object.columns).join(', ')} FROM ${name} LIMIT 0`);
    return undefined;
  },
};
