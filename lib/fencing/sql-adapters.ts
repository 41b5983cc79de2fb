import { methodsMissing, optionError, show } from '../core/options/index.js';

/** The SQL dialect. `'mysql'` includes MariaDB. */
export type FenceDialect = 'postgres' | 'mysql' | 'sqlite';

/**
 * Connects {@link fencedRow} to any database library. Both methods must use the primary server, never a replica.
 * Placeholders are `$1`, `$2`, … for PostgreSQL and `?` otherwise.
 */
export interface FenceAdapter {
  /** The dialect of the statements. */
  readonly dialect: FenceDialect;
  /** Runs a `SELECT` and returns its rows as objects. */
  select(sql: string, values: unknown[]): PromiseLike<readonly unknown[]> | readonly unknown[];
  /** Runs an `UPDATE` and returns the number of affected rows. */
  update(sql: string, values: unknown[]): PromiseLike<number | bigint> | number | bigint;
}

/**
 * A pool or connection of pg or mysql2; a database of better-sqlite3 or `node:sqlite`; a `DataSource`, `EntityManager`
 * or `QueryRunner` of TypeORM; a Kysely instance or transaction; or a {@link FenceAdapter}.
 */
export type FenceDatabase =
  | FenceAdapter
  | { query(...args: never[]): unknown }
  | { prepare(...args: never[]): unknown }
  | { executeQuery(...args: never[]): unknown };

// The libraries are optional, so they are recognised and typed by shape.
interface Pg {
  query(sql: string, values: unknown[]): Promise<{ rows: unknown[]; rowCount: number }>;
  connect(): unknown;
}

interface Mysql2 {
  execute<Result>(options: object, values: unknown[]): Promise<[Result]>;
  escapeId(): unknown;
  /** Only in the callback API. */
  promise?(): Mysql2;
}

interface Sqlite {
  prepare(sql: string): {
    all(...values: unknown[]): unknown[];
    run(...values: unknown[]): { changes: number | bigint };
  };
  exec(): unknown;
}

interface DataSource {
  readonly manager: EntityManager;
  readonly options: { readonly type: string };
  createQueryRunner(mode: 'master'): QueryRunner;
}

interface QueryRunner {
  readonly manager: EntityManager;
  query(sql: string, values: unknown[], structured: true): Promise<{ records: unknown[]; affected: number }>;
  startTransaction(): unknown;
  release(): Promise<void>;
}

interface EntityManager {
  /** Called `connection` before TypeORM 1. */
  readonly dataSource?: DataSource;
  readonly connection: DataSource;
  readonly queryRunner?: QueryRunner;
  getRepository(): unknown;
  query(): unknown;
}

interface Kysely {
  executeQuery(query: object): Promise<{ rows: unknown[]; numAffectedRows: bigint }>;
  getExecutor(): { readonly adapter: object };
  withoutPlugins(): Kysely;
}

export const PLACE = 'fencedRow()';
const ADAPTER = "an adapter { dialect: 'postgres' | 'mysql' | 'sqlite', select, update }";

/** @throws LockOptionsError when `db` belongs to no supported library or database */
export function adapterFor(db: unknown): FenceAdapter {
  if (has<DataSource>(db, 'createQueryRunner')) return typeorm(db.manager);
  if (has<QueryRunner>(db, 'startTransaction', 'query')) return typeorm(db.manager);
  if (has<EntityManager>(db, 'getRepository', 'query')) return typeorm(db);
  if (has<Kysely>(db, 'executeQuery', 'getExecutor')) return kysely(db);
  if (has<Mysql2>(db, 'execute', 'escapeId')) return mysql2(db.promise?.() ?? db);
  if (has<Pg>(db, 'query', 'connect')) return pg(db);
  if (has<Sqlite>(db, 'prepare', 'exec')) return sqlite(db);
  if (has<FenceAdapter>(db, 'select', 'update') && ['postgres', 'mysql', 'sqlite'].includes(db.dialect)) return db;
  throw optionError(
    PLACE,
    `db is ${show(db)}, but must come from pg, mysql2, better-sqlite3, node:sqlite, TypeORM or Kysely, or be ${ADAPTER}`,
  );
}

function pg(db: Pg): FenceAdapter {
  return {
    dialect: 'postgres',
    select: async (sql, values) => (await db.query(sql, values)).rows,
    update: async (sql, values) => (await db.query(sql, values)).rowCount,
  };
}

function mysql2(db: Mysql2): FenceAdapter {
  const run = async <Result>(sql: string, values: unknown[]): Promise<Result> =>
    (await db.execute<Result>({ sql, rowsAsArray: false, nestTables: false }, values))[0];
  return {
    dialect: 'mysql',
    select: run<unknown[]>,
    update: async (sql, values) => (await run<{ affectedRows: number }>(sql, values)).affectedRows,
  };
}

function sqlite(db: Sqlite): FenceAdapter {
  return {
    dialect: 'sqlite',
    select: (sql, values) => db.prepare(sql).all(...values),
    update: (sql, values) => db.prepare(sql).run(...values).changes,
  };
}

function typeorm(manager: EntityManager): FenceAdapter {
  const source = manager.dataSource ?? manager.connection;
  // Only a QueryRunner reports the affected rows in the same way for every driver.
  const run = async (sql: string, values: unknown[]): ReturnType<QueryRunner['query']> => {
    const runner = manager.queryRunner ?? source.createQueryRunner('master');
    try {
      return await runner.query(sql, values, true);
    } finally {
      if (runner !== manager.queryRunner) await runner.release();
    }
  };
  return {
    dialect: dialectOf(source.options.type),
    select: async (sql, values) => (await run(sql, values)).records,
    update: async (sql, values) => (await run(sql, values)).affected,
  };
}

function kysely(db: Kysely): FenceAdapter {
  // Plugins could rename the columns of the result. The argument is what `CompiledQuery.raw()` returns.
  const run = (sql: string, parameters: unknown[]): ReturnType<Kysely['executeQuery']> =>
    db.withoutPlugins().executeQuery({
      sql,
      parameters,
      query: { kind: 'RawNode', sqlFragments: [sql], parameters: [] },
      queryId: { queryId: 'nestjs-distributed-lock' },
    });
  return {
    dialect: dialectOf(db.getExecutor().adapter.constructor.name),
    select: async (sql, values) => (await run(sql, values)).rows,
    update: async (sql, values) => (await run(sql, values)).numAffectedRows,
  };
}

function dialectOf(driver: string): FenceDialect {
  if (/postgres/i.test(driver)) return 'postgres';
  if (/mysql|mariadb/i.test(driver)) return 'mysql';
  if (/sqlite/i.test(driver)) return 'sqlite';
  throw optionError(PLACE, `db uses the driver ${show(driver)}, whose dialect is unknown. Pass ${ADAPTER}`);
}

function has<T>(value: unknown, ...methods: (keyof T & string)[]): value is T {
  return methodsMissing(value, methods).length === 0;
}
