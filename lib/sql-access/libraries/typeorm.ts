import { inherits, type Members } from '../../utils/members.js';
import type { Client, Settings, Statement } from './common/client.js';
import { callbackOf, notATransaction, OTHER_SQLITE } from './common/unusable.js';

interface DataSource {
  readonly options: { readonly type: string; readonly schema?: string };
  readonly isInitialized: boolean;
  /** The connections for PostgreSQL, MySQL and SQLite, in that order. */
  readonly driver: Partial<Record<'master' | 'pool' | 'databaseConnection', unknown>>;
  createQueryRunner(mode: 'master'): QueryRunner;
}

interface QueryRunner {
  readonly isReleased: boolean;
  readonly isTransactionActive: boolean;
  query(sql: string, values: unknown[], structured: true): Promise<{ records: unknown; affected: unknown }>;
  release(): Promise<void>;
}

interface EntityManager {
  /** Called `connection` before TypeORM 1. */
  readonly dataSource?: DataSource;
  readonly connection: DataSource;
  readonly queryRunner?: QueryRunner;
}

const MANAGER_BRANDS = ['EntityManager', 'SqljsEntityManager', 'MongoEntityManager'];

/** Uses TypeORM's brand, because other libraries have the same methods. */
function isEntityManager(value: unknown): value is EntityManager {
  return MANAGER_BRANDS.some((brand) => (Object(value) as Settings)['@instanceof'] === Symbol.for(brand));
}

export function typeorm(db: unknown): Client | undefined {
  // Libraries that propagate transactions make `dataSource.manager` return the manager of the current one.
  const manager = [db, (Object(db) as { manager?: unknown }).manager].find(isEntityManager);
  if (manager === undefined) return undefined;
  const source = manager.dataSource ?? manager.connection;
  const bound = manager.queryRunner;
  const name = db === source ? 'a DataSource' : db === bound ? 'a QueryRunner' : 'an EntityManager';
  // Only a QueryRunner returns the same result for every driver.
  const run = async ({ sql, values }: Statement): ReturnType<QueryRunner['query']> => {
    const runner = bound ?? source.createQueryRunner('master');
    try {
      return await runner.query(sql, values, true);
    } finally {
      if (runner !== bound) await runner.release();
    }
  };
  return {
    name: `${name} of TypeORM`,
    database: source.options.type,
    schema: source.options.schema,
    placeholders: 'native',
    query: async (statement) => (await run(statement)).records,
    execute: async (statement) => (await run(statement)).affected,
    transaction() {
      const instead = `${callbackOf('manager', 'dataSource.transaction')}, or a QueryRunner after startTransaction()`;
      if (bound === undefined) return notATransaction(instead);
      if (bound.isReleased) return ` that is released: its transaction has ended already. Pass ${instead}`;
      if (!bound.isTransactionActive) return ` with no transaction open. Pass ${instead}`;
      return { connection: bound, origin: source, isKnownOpen: true };
    },
    connections(instead) {
      if (source.options.type === 'sqlite') return OTHER_SQLITE;
      if (!source.isInitialized) {
        return ' that is not initialized. Await its initialize() first; in Nest, inject it into the useFactory of LockModule.forRootAsync()';
      }
      const { driver } = source;
      const pool = driver.databaseConnection ?? driver.pool ?? driver.master;
      return pool ? { pool } : ` without a single pool. Pass ${instead}`;
    },
  };
}

export function isOpenInTypeorm(db: Members): boolean {
  const runner = inherits(db, 'getRepository', 'withRepository') ? (Object(db['queryRunner']) as Members) : db;
  return inherits(runner, 'startTransaction', 'rollbackTransaction') && runner['isTransactionActive'] === true;
}
