import { postgresSchema } from 'nestjs-distributed-lock/postgres';
import { sqliteSchema } from 'nestjs-distributed-lock/sqlite';

/** Returns the DDL of the application. A production application would run it as a migration. */
export const tables = (dialect: 'sqlite' | 'postgres'): readonly string[] => [
  'CREATE TABLE IF NOT EXISTS paid_order (id BIGINT PRIMARY KEY)',
  'CREATE TABLE IF NOT EXISTS item (id TEXT PRIMARY KEY, stock INTEGER NOT NULL)',
  'CREATE TABLE IF NOT EXISTS sale (item TEXT PRIMARY KEY, strategy TEXT NOT NULL)',
  'CREATE TABLE IF NOT EXISTS purchase (id TEXT PRIMARY KEY, item TEXT NOT NULL)',
  'CREATE TABLE IF NOT EXISTS shipment (id TEXT PRIMARY KEY, order_id TEXT NOT NULL)',
  'CREATE UNIQUE INDEX IF NOT EXISTS one_shipment_per_order ON shipment (order_id)',
  `CREATE TABLE IF NOT EXISTS job_run (
     id TEXT PRIMARY KEY, job TEXT NOT NULL, instance TEXT NOT NULL, started DOUBLE PRECISION NOT NULL, ended DOUBLE PRECISION
   )`,
  'CREATE TABLE IF NOT EXISTS invoice (period_end BIGINT PRIMARY KEY)',
  'CREATE TABLE IF NOT EXISTS account (id TEXT PRIMARY KEY, points INTEGER NOT NULL, fence BIGINT NOT NULL DEFAULT 0)',
  `CREATE TABLE IF NOT EXISTS transfer (
     id TEXT NOT NULL, from_account TEXT NOT NULL, to_account TEXT NOT NULL, points INTEGER NOT NULL,
     PRIMARY KEY (from_account, id)
   )`,
  'CREATE TABLE IF NOT EXISTS voucher (id TEXT PRIMARY KEY, account TEXT NOT NULL, points INTEGER NOT NULL)',
  ...(dialect === 'postgres' ? postgresSchema : sqliteSchema)({ feature: 'once' }),
];

/** The rows that the examples in the README use. The tickets are split into two buckets. */
export const SEED = [
  "INSERT INTO item (id, stock) VALUES ('book', 2), ('poster', 100), ('ticket/0', 50), ('ticket/1', 50) ON CONFLICT DO NOTHING",
  "INSERT INTO sale (item, strategy) VALUES ('book', 'lock'), ('poster', 'update'), ('ticket', 'buckets') ON CONFLICT DO NOTHING",
  "INSERT INTO account (id, points) VALUES ('ann', 100), ('bob', 100) ON CONFLICT DO NOTHING",
];
