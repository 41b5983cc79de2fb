import { hasMethod, isObject } from '../../core/options/index.js';
import { inherits, type Members } from '../../utils/members.js';
import {
  has,
  type Client,
  type Connections,
  type Settings,
  type Statement,
  type UnusableReason,
} from './common/client.js';
import { copyOf, forMysql2, pick } from './common/settings.js';
import {
  callbackOf,
  computesSettings,
  hasEnded,
  notATransaction,
  OTHER_SQLITE,
  unknownVersion,
} from './common/unusable.js';
import type { Pg } from './pg.js';

const TESTED_VERSION = '6';

interface Sequelize {
  query(sql: string, options: object): Promise<unknown>;
  getDialect(): string;
  hasHook(name: string): boolean;
  runHooks(name: string, ...args: unknown[]): Promise<void>;
  readonly options: {
    readonly schema?: string;
    readonly searchPath?: string;
    readonly define?: { readonly schema?: string };
  };
  readonly config: SequelizeConfig & { readonly replication?: false | { readonly write: SequelizeConfig } };
}

type SequelizeConfig = Settings & { readonly dialectOptions?: Settings | undefined };

interface SequelizeTransaction {
  afterCommit(): unknown;
  readonly sequelize: unknown;
  readonly finished?: string;
  /** Shared with nested transactions. */
  readonly connection?: object;
}

/** The `dialectOptions` that affect how pg connects. */
const SEQUELIZE_PG_OPTIONS = ['ssl', 'stream', 'options', 'application_name', 'client_encoding'];

export function sequelize(db: unknown): Client | undefined {
  const transaction = has<SequelizeTransaction>(db, 'afterCommit') ? db : undefined;
  const instance = transaction ? transaction.sequelize : db;
  if (!has<Sequelize>(instance, 'query', 'getDialect')) {
    // An adapter may have afterCommit() too.
    if (transaction === undefined || hasMethod(db, 'query')) return undefined;
    throw unknownVersion('Sequelize', TESTED_VERSION);
  }
  if (!isObject(instance.options) || !isObject(instance.config)) throw unknownVersion('Sequelize', TESTED_VERSION);
  // With a search path, Sequelize sends two statements at once, which cannot have parameters.
  const searchPath = searchPathOf(instance);
  const run = (type: string, { sql, values }: Statement) =>
    instance.query(sql, {
      type,
      transaction,
      [searchPath ? 'replacements' : 'bind']: values.length > 0 ? values : undefined,
      // The rest overrides the application's defaults. A retry after a deadlock would run outside the transaction.
      ...{ useMaster: true, raw: true, plain: false, nest: false, retry: { max: 1 } },
    });
  return {
    name: transaction ? 'a Sequelize transaction' : 'a Sequelize',
    database: instance.getDialect(),
    schema: instance.options.define?.schema ?? instance.options.schema,
    placeholders: searchPath ? '?' : '$1',
    query: (statement) => run('SELECT', statement),
    execute: (statement) => run('BULKUPDATE', statement),
    transaction() {
      const instead = callbackOf('transaction', 'sequelize.transaction');
      if (transaction === undefined) return notATransaction(instead);
      if (transaction.finished) return hasEnded(instead);
      return { connection: transaction.connection ?? transaction, origin: instance, isKnownOpen: true };
    },
    connections: (instead) => sequelizeConnections(instance, instead),
  };
}

/** Returns the `search_path` that Sequelize sets before each statement, if any. */
function searchPathOf(instance: Sequelize): string | undefined {
  if (instance.getDialect() !== 'postgres' || !instance.config.dialectOptions?.['prependSearchPath']) return undefined;
  return instance.options.searchPath ?? 'DEFAULT';
}

function sequelizeConnections(instance: Sequelize, instead: string): Connections | UnusableReason {
  const dialect = instance.getDialect();
  if (dialect === 'sqlite') return OTHER_SQLITE;
  if (instance.hasHook('beforeConnect')) return computesSettings('a beforeConnect hook', instead);
  const { replication } = instance.config;
  const config: SequelizeConfig = { ...instance.config, ...(replication && copyOf(replication.write)) };
  const { host, port, username: user, password, database, dialectOptions = {} } = config;
  const options = dialect === 'postgres' ? pick(dialectOptions, SEQUELIZE_PG_OPTIONS) : dialectOptions;
  const settings = { host, port, user, password: password ?? undefined, database, ...options };
  const searchPath = searchPathOf(instance);
  const onConnect = async (opened: unknown): Promise<void> => {
    await instance.runHooks('afterConnect', opened, config);
    if (searchPath) await (opened as Pg).query({ text: `SET search_path TO ${searchPath}` });
  };
  return {
    settings: dialect === 'mariadb' ? forMysql2(settings, dialect) : settings,
    onConnect: searchPath || instance.hasHook('afterConnect') ? onConnect : undefined,
  };
}

export const isOpenInSequelize = (db: Members): boolean =>
  inherits(db, 'afterCommit', 'rollback') && db['finished'] === undefined && isObject(db['sequelize']);
