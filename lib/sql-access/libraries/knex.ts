import { promisify } from 'node:util';
import { isObject } from '../../core/options/index.js';
import { call, type Members } from '../../utils/members.js';
import { has, type Client, type Connections, type UnusableReason } from './common/client.js';
import { affectedRows, driverRows } from './common/driver-results.js';
import { copyOf, forMysql2 } from './common/settings.js';
import {
  callbackOf,
  computesSettings,
  hasEnded,
  notATransaction,
  OTHER_SQLITE,
  unknownVersion,
} from './common/unusable.js';
import type { Pg } from './pg.js';

const TESTED_VERSION = '3';

interface Knex {
  raw(sql: string, values: unknown[]): PromiseLike<unknown>;
  queryBuilder(): unknown;
  readonly isTransaction?: boolean;
  isCompleted?(): boolean;
  readonly client: {
    readonly dialect: string;
    readonly driverName: string;
    readonly driver: unknown;
    /** Shared by the instance and its transactions. */
    readonly config: {
      readonly connection?: unknown;
      readonly connectionPool?: unknown;
      readonly searchPath?: string | readonly string[];
      readonly pool?: { readonly afterCreate?: (connection: unknown, done: (error: unknown) => void) => void };
    };
  };
}

export function knex(db: unknown): Client | undefined {
  if (!has<Knex>(db, 'raw', 'queryBuilder')) return undefined;
  const { client } = db;
  if (!isObject(client) || !isObject(client.config)) throw unknownVersion('Knex', TESTED_VERSION);
  return {
    name: db.isTransaction ? 'a Knex transaction' : 'a Knex instance',
    database: client.dialect,
    placeholders: '?',
    query: async ({ sql, values }) => driverRows(await db.raw(sql, values)),
    execute: async ({ sql, values }) => affectedRows(await db.raw(sql, values)),
    transaction() {
      const instead = callbackOf('trx', 'knex.transaction');
      if (!db.isTransaction) return notATransaction(instead);
      if (db.isCompleted?.()) return hasEnded(instead);
      return { connection: db, origin: client.config, isKnownOpen: true };
    },
    connections: (instead) => knexConnections(client, instead),
  };
}

function knexConnections(
  { config, dialect, driverName, driver }: Knex['client'],
  instead: string,
): Connections | UnusableReason {
  const { connection, connectionPool, searchPath = [], pool: { afterCreate } = {} } = config;
  if (connectionPool) return { pool: connectionPool };
  if (typeof connection === 'function') return computesSettings('a function', instead);
  if (!isObject(connection)) return ` without connection settings. Pass ${instead}`;
  if (dialect === 'sqlite3') {
    return driverName === 'better-sqlite3' ? { settings: { filename: connection['filename'], driver } } : OTHER_SQLITE;
  }
  const schemas = dialect === 'postgresql' ? [searchPath].flat().map((name) => `"${name.replaceAll('"', '""')}"`) : [];
  const onConnect = async (opened: unknown): Promise<void> => {
    if (schemas.length > 0) await (opened as Pg).query({ text: `SET search_path TO ${schemas.join(', ')}` });
    if (afterCreate) await promisify(afterCreate)(opened);
  };
  return {
    settings:
      dialect === 'postgresql' || driverName === 'mysql2' ? copyOf(connection) : forMysql2(connection, driverName),
    onConnect: schemas.length > 0 || afterCreate ? onConnect : undefined,
  };
}

export const isKnex = (db: object): boolean =>
  typeof db === 'function' && Object.hasOwn(db, 'transactionProvider') && Object.hasOwn(db, 'queryBuilder');

export const isOpenInKnex = (db: Members): boolean =>
  isKnex(db) && db['isTransaction'] === true && call(db, 'isCompleted') === false;
