import { promisify } from 'node:util';
import type { LockOptionsError } from '../core/errors/index.js';
import { methodsMissing, optionError, show } from '../core/options/index.js';
import { MYSQL_PLAIN, PG_PLAIN } from '../stores/sql/plain-results.js';
import { isShape, type Shape } from '../stores/sql/pool-owner.js';

export const PLACE = 'lockInTransaction()';

export type Row = Readonly<Record<string, unknown>>;

/** A transaction as its library handed it over, made usable. */
export interface TransactionSession {
  readonly dialect: 'postgres' | 'mysql';
  /** Identifies the connection: the same for every wrapper around it, as far as that is known. */
  readonly connection: object;
  /** What all connections of one pool have in common, where that is known: facts about the server are kept by it. */
  readonly origin: object;
  query(text: string): Promise<readonly Row[]>;
}

const ACCEPTED =
  'a Client or PoolClient of pg, a connection of mysql2, an EntityManager or QueryRunner of TypeORM, ' +
  "a Transaction of Knex or Kysely, each with a transaction open, or an adapter { dialect: 'postgres' | 'mysql', query: (text) => rows }";
const IN_CALLBACK = 'gives, within its callback';
const MANAGER = `the manager that dataSource.transaction(async (manager) => …) ${IN_CALLBACK}`;
const RUNNER = 'a QueryRunner between its startTransaction() and its commitTransaction()';
const KYSELY = `the trx that db.transaction().execute(async (trx) => …) ${IN_CALLBACK}`;
const KNEX = `the trx that knex.transaction(async (trx) => …) ${IN_CALLBACK}`;

// What has most methods of its own goes first: TypeORM's runner could pass for others' connections.
const SOURCES = [adapter, typeorm, kysely, knex, pg, mysql2];

/** Finds out whose transaction `tx` is. @throws LockOptionsError when it is nobody's, or visibly no transaction */
export function openSession(tx: unknown): TransactionSession {
  for (const source of SOURCES) {
    const session = source(tx);
    if (session) return session;
  }
  throw refused(show(tx));
}

/** @param cause what the library said */
export function ended(cause: unknown): LockOptionsError {
  return optionError(
    PLACE,
    'tx is a transaction that has ended already. Hand over one that is open, and await the call within its callback',
    cause,
  );
}

/** The dialect that goes by `name` in some library. */
export function dialectOf(name: unknown): TransactionSession['dialect'] | undefined {
  if (typeof name !== 'string') return undefined;
  if (/^(postgres|postgresql|pg|pgnative|aurora-postgres)$/.test(name)) return 'postgres';
  return /^(mysql|mysql2|mariadb|aurora-mysql)$/.test(name) ? 'mysql' : undefined;
}

function adapter(tx: unknown): TransactionSession | undefined {
  if (!has(tx, 'query') || typeof tx['dialect'] !== 'string') return undefined;
  const dialect = dialectOf(tx['dialect']);
  if (dialect === undefined) throw refused(`an adapter for the dialect ${show(tx['dialect'])}`);
  return session(dialect, tx, tx, (text) => call(tx, 'query', text));
}

/** TypeORM's EntityManager within a transaction, and its QueryRunner. */
function typeorm(tx: unknown): TransactionSession | undefined {
  if (has(tx, 'createQueryRunner', 'initialize')) throw runsAnywhere('a DataSource of TypeORM', MANAGER);
  if (has(tx, 'query', 'startTransaction', 'commitTransaction')) return queryRunner(tx, 'a QueryRunner', RUNNER);
  if (!has(tx, 'query', 'transaction', 'getRepository')) return undefined;
  const { queryRunner: runner } = tx;
  if (!has(runner, 'query')) throw runsAnywhere("a DataSource's own EntityManager of TypeORM", MANAGER);
  return queryRunner(runner, 'an EntityManager', MANAGER);
}

function queryRunner(runner: Shape, what: string, instead: string): TransactionSession {
  if (runner['isReleased'] === true)
    throw refused(`${what} of TypeORM that is released: its transaction has ended already`, instead);
  if (runner['isTransactionActive'] === false) throw refused(`${what} of TypeORM with no transaction open`, instead);
  // `dataSource` in TypeORM 1, `connection` before.
  const source = runner['dataSource'] ?? runner['connection'];
  const type = isShape(source) && isShape(source['options']) ? source['options']['type'] : undefined;
  const dialect = dialectOf(type);
  if (dialect === undefined) throw refused(`${what} of TypeORM on ${String(type)}`);
  return session(dialect, runner, source, (text) => call(runner, 'query', text));
}

/** Kysely's Transaction and ControlledTransaction. */
function kysely(tx: unknown): TransactionSession | undefined {
  if (!has(tx, 'executeQuery', 'getExecutor')) return undefined;
  if (tx['isTransaction'] !== true) throw runsAnywhere('a Kysely instance', KYSELY);
  // Only a ControlledTransaction tells; of others it shows at the first statement.
  if (tx['isCommitted'] === true || tx['isRolledBack'] === true) {
    throw refused('a Transaction of Kysely that has ended already', KYSELY);
  }
  const executor = call(tx, 'getExecutor');
  // One object for all transactions of a Kysely instance.
  const source = isShape(executor) ? executor['adapter'] : undefined;
  const dialect = dialectOfAdapter(source);
  if (dialect === undefined) {
    throw refused(
      'a Transaction of Kysely whose adapter does not show which database it uses',
      "{ dialect: 'postgres' | 'mysql', query: (text) => trx.executeQuery(CompiledQuery.raw(text)) }",
    );
  }
  return session(dialect, tx, source, (text) => call(tx, 'executeQuery', compiled(text)));
}

function dialectOfAdapter(source: unknown): TransactionSession['dialect'] | undefined {
  // A dialect of somebody else's (Neon, PlanetScale) mostly keeps the adapter of the one that it extends.
  for (let type: unknown = source; isShape(type); type = Object.getPrototypeOf(type)) {
    const { constructor } = type;
    const name = typeof constructor === 'function' ? constructor.name : '';
    if (name === 'PostgresAdapter') return 'postgres';
    if (name === 'MysqlAdapter') return 'mysql';
  }
  return undefined;
}

/** What Kysely's `CompiledQuery.raw()` makes: the package itself is not loaded for one object. */
function compiled(sql: string): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, parameters: [], query, queryId: { queryId: 'nestjs-distributed-lock' } };
}

/** Knex's Transaction, nested ones included. */
function knex(tx: unknown): TransactionSession | undefined {
  if (!has(tx, 'raw', 'transaction') || !isShape(tx['client'])) return undefined;
  if (tx['isTransaction'] !== true) throw runsAnywhere('a Knex instance', KNEX);
  if (has(tx, 'isCompleted') && call(tx, 'isCompleted') === true) {
    throw refused('a Transaction of Knex that has ended already', KNEX);
  }
  // The config is one object for all transactions of a Knex instance.
  const { dialect: name, config } = tx['client'];
  const dialect = dialectOf(name);
  if (dialect === undefined) throw refused(`a Transaction of Knex on ${String(name)}`);
  return session(dialect, tx, config, (text) => call(tx, 'raw', text));
}

/** pg's Client, PoolClient and native Client. */
function pg(tx: unknown): TransactionSession | undefined {
  if (!has(tx, 'query')) return undefined;
  if (has(tx, 'connect') && 'totalCount' in tx) {
    throw runsAnywhere('a Pool of pg', 'a client from pool.connect() after its BEGIN');
  }
  if (!('connectionParameters' in tx)) return undefined;
  return session('postgres', tx, tx, (text) => call(tx, 'query', { ...PG_PLAIN, text }));
}

/** mysql2's connections, of `mysql2` (callbacks) and of `mysql2/promise`. */
function mysql2(tx: unknown): TransactionSession | undefined {
  if (!has(tx, 'query', 'execute')) return undefined;
  if (has(tx, 'getConnection')) {
    throw runsAnywhere('a Pool of mysql2', 'a connection from pool.getConnection() after its beginTransaction()');
  }
  // The promise flavour is a wrapper: what is below it identifies the connection.
  const { connection } = tx;
  const core = has(connection, 'query', 'execute') ? connection : tx;
  // The connections of a pool share it.
  const { config } = core;
  if (!('threadId' in core) || !isShape(config)) return undefined;
  const query = promisify(core['query'] as (options: object, done: (error: unknown, rows: unknown) => void) => void);
  return session('mysql', core, config, (text) => query.call(core, { ...MYSQL_PLAIN, sql: text }));
}

/** @param origin the connection is taken where it is no object */
function session(
  dialect: TransactionSession['dialect'],
  connection: object,
  origin: unknown,
  query: (text: string) => unknown,
): TransactionSession {
  return {
    dialect,
    connection,
    origin: isShape(origin) ? origin : connection,
    query: async (text) => rowsOf(await query(text)),
  };
}

/** The rows in what a library gives for a statement, in any of the usual forms. */
function rowsOf(result: unknown): readonly Row[] {
  const rows = isShape(result) && 'rows' in result ? result['rows'] : result;
  if (!Array.isArray(rows)) return [];
  // mysql2 and what is built on it: [rows, fields].
  return (Array.isArray(rows[0]) ? rows[0] : rows) as readonly Row[];
}

function has(value: unknown, ...methods: readonly string[]): value is Shape {
  return methodsMissing(value, methods).length === 0;
}

/** Calls a method of something that is known to have it. */
function call(target: Shape, method: string, ...args: readonly unknown[]): unknown {
  return (target[method] as (...args: readonly unknown[]) => unknown).call(target, ...args);
}

/** @param instead what to hand over instead */
function refused(what: string, instead = ACCEPTED): LockOptionsError {
  return optionError(PLACE, `tx is ${what}. Hand over ${instead}`);
}

function runsAnywhere(what: string, instead: string): LockOptionsError {
  return refused(`${what}, which runs each statement anywhere`, instead);
}
