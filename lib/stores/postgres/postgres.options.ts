import {
  optionError,
  readOptions,
  rules,
  type Duration,
  type RulesFor,
  type Values,
} from '../../core/options/index.js';
import { unwrapped, type PoolOwner } from '../sql/pool-owner.js';
import { SIDE_POOL_SIZE } from '../sql/pool-template.js';
import {
  addressOf,
  connection,
  refuseOtherModes,
  SQL_SERVER_RULES,
  type SqlServerOptions,
} from '../sql/sql.options.js';
import type { LockTables } from '../sql/table-names.js';
import { poolProblem, type PgConfig, type PgPool, type PgSource, type PgTemplate } from './postgres.client.js';

export type PostgresMode = 'table' | 'row' | 'advisory';

/** How to reach PostgreSQL (12 or later): exactly one of `pool` and `connection`. */
export interface PostgresStoreOptions extends SqlServerOptions {
  /**
   * A `Pool` of pg 8, a DataSource of TypeORM or a database of Drizzle. The store opens a pool of its own with the same settings and
   * `connect` listeners (see `maxConnections`). It takes no connection from yours, and never closes it.
   */
  readonly pool?: PgPool | PoolOwner | undefined;
  /** A URL such as `postgres://user:password@host:5432/database`, or pg's own options. The store makes a pool and closes it. */
  readonly connection?: string | URL | PgConfig | undefined;
  /**
   * `'table'`: a lease in a table. `'row'`: a row locked by a transaction on a session of its own. `'advisory'`:
   * `pg_advisory_lock` on sessions that several locks share. @default 'table'
   */
  readonly mode?: PostgresMode | undefined;
  /**
   * The lock table; its companions are called `<table>_waiter`, `<table>_fence`, `<table>_next_token` and `<table>_row`.
   * Stores share locks when they share it, and the mode; advisory locks have no table and are shared by the whole database. @default 'distributed_lock'
   */
  readonly table?: string | undefined;
  /**
   * The schema of the tables. Default: the first of the `search_path` that has them, or else the first that there is; the
   * `search_path` that sessions begin with, or that a connect hook sets. Looked up once, at start.
   */
  readonly schema?: string | undefined;
  /** The channel on which releases are announced to waiting processes (mode `table`). Default: the table's name. */
  readonly channel?: string | undefined;
  /**
   * Mode `table`: how often a waiting process looks by itself. It is woken by a notification; this bounds what a lost one
   * costs, and a quarter of how long a killed waiter holds up those behind it. @default '500ms'
   */
  readonly pollInterval?: Duration | undefined;
  /**
   * How often a session that holds something, or listens (mode `table`), verifies that its server is the primary. If it
   * is not, or does not reply within as long again, the session is closed and its locks are lost.
   * The server ends one from which it has received nothing for a minute, or
   * six times as long as this. @default '5s'
   */
  readonly keepAlive?: Duration | undefined;
  /**
   * Mode `table`: the size of the store's pool. Modes `row` and `advisory`: how many sessions held locks and waits may take; the pool
   * has two more. One lock takes one (`row`), or shares one with others (`advisory`); a wait takes one. Past it: LockUnavailableError.
   * @default 10; 5 in mode `table` with `pool`
   */
  readonly maxConnections?: number | undefined;
}

const SHAPE = {
  place: 'postgresStore',
  example: "{ connection: 'postgres://user:password@host:5432/database' }, or { pool } with a pool of your own",
  either: ['pool', 'connection'],
} as const;
const SHORTEST_SILENCE = 60_000;
/** Options that do nothing in other modes. */
const ONLY_IN = {
  channel: { modes: ['table'] },
  pollInterval: { modes: ['table'] },
} as const;
/** What would have to be escaped in one of the uses of a schema's name. */
export const AWKWARD = /["'\\$@\0]/;

/** What `postgresSchema()` takes too. */
export const SCHEMA_RULES = {
  mode: rules.withDefault('table', rules.oneOf('table', 'row', 'advisory')),
  table: SQL_SERVER_RULES.table,
  // Any name: it is quoted wherever it is used. A dot most often means that a database, or a table, is named as well.
  schema: rules.optional(
    rules.check<string>(
      'the name of one schema: at most 63 bytes, without a dot, a quote, a backslash, $ or @',
      (value) =>
        typeof value === 'string' &&
        value !== '' &&
        Buffer.byteLength(value) <= 63 &&
        !value.includes('.') &&
        !AWKWARD.test(value),
    ),
  ),
};

const RULES = {
  ...SCHEMA_RULES,
  pool: rules.optional(
    unwrapped(
      'connection with the same address, by which the store makes a small pool of its own',
      rules.must<PgTemplate>('a Pool of pg 8', poolProblem),
    ),
  ),
  connection: rules.optional(
    connection<PgConfig>(
      { protocols: ['postgres:', 'postgresql:'], example: 'postgres://user:password@host:5432/database' },
      (url) => ({ connectionString: url }),
    ),
  ),
  ...SQL_SERVER_RULES,
  channel: rules.optional(
    rules.text(
      'a plain identifier: a letter or underscore, then letters, digits or underscores, 63 characters at most',
      /^[A-Za-z_][A-Za-z0-9_]{0,62}$/,
    ),
  ),
  pollInterval: rules.durationOr(500),
  keepAlive: rules.durationOr(5_000),
  maxConnections: rules.optional(rules.count(1)),
} satisfies RulesFor<PostgresStoreOptions>;

export interface PostgresSettings extends Omit<Values<typeof RULES>, 'pool' | 'connection' | 'table' | 'channel'> {
  readonly source: PgSource;
  /** Host, port and database, for messages. */
  readonly address: string;
  readonly tables: LockTables;
  readonly channel: string;
  /** ms after which the server ends a session that holds something and gives no sign of life. */
  readonly silence: number;
  readonly maxConnections: number;
  /** Whether there is room for a session that listens: it takes one of the pool for as long as anybody waits. */
  readonly listens: boolean;
}

/** @throws LockOptionsError */
export function readPostgresOptions(given: PostgresStoreOptions, place: string = SHAPE.place): PostgresSettings {
  const {
    pool,
    connection: config = {},
    table: tables,
    channel,
    ...settings
  } = readOptions({ ...SHAPE, place }, RULES, given);
  const { mode, connectTimeout, keepAlive } = settings;
  refuseOtherModes(given, mode, ONLY_IN, SHAPE.place);
  const size = Number(config['max']) || Infinity;
  if (mode !== 'table' && size < 2) {
    throw optionError(
      SHAPE.place,
      `mode '${mode}' needs a pool of at least 2: one session to hold locks, and one for other queries`,
    );
  }
  const maxConnections = connectionsOf(settings.maxConnections, mode, size, pool !== undefined);
  const max = mode === 'table' ? maxConnections : maxConnections + 2;
  // A little more than the caller waits: without it, pg would wait for a silent server for ever.
  const own = { max, keepAlive: true, connectionTimeoutMillis: connectTimeout + 500, ...config };
  return {
    ...settings,
    source: { config: own, template: pool },
    address: addressOf(pool?.options ?? config, 5432),
    tables,
    channel: channel ?? tables.lock,
    silence: Math.max(SHORTEST_SILENCE, 6 * keepAlive),
    maxConnections,
    listens: size > 1 && max > 1,
  };
}

/** @param max the `max` in the option `connection` */
function connectionsOf(given: number | undefined, mode: PostgresMode, max: number, hasPool: boolean): number {
  if (mode === 'table') {
    if (max === Infinity) return given ?? (hasPool ? SIDE_POOL_SIZE : 10);
    if (given === undefined) return max;
    throw optionError(SHAPE.place, `maxConnections and connection.max both set the size of the pool. Leave one out`);
  }
  if (given === undefined) return Math.max(1, Math.min(10, max - 1));
  if (given < max) return given;
  throw optionError(
    SHAPE.place,
    `maxConnections is ${given}, but must be less than the pool's max (${max}): ` +
      'the store needs a session for queries while the others hold locks or wait',
  );
}
