import { DatabaseSync } from 'node:sqlite';
import { Logger, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { CompiledQuery, Kysely, PostgresDialect } from 'kysely';
import { Pool } from 'pg';
import { forKysely, ImmediateSqliteDialect } from './sqlite.dialect.js';
import { SEED, tables } from './schema.js';

/** The PostgreSQL schema of the tables. Drop it to remove the sample's data. */
export const SCHEMA = 'lock_sample';

/** The database that all instances share. */
export class Database extends Kysely<unknown> implements OnModuleInit, OnApplicationShutdown {
  readonly dialect: 'sqlite' | 'postgres';

  /** @param location an SQLite file or a PostgreSQL URL */
  constructor(location: string) {
    const file = /^postgres(ql)?:/.test(location) ? undefined : openFile(location);
    super({ dialect: file ? new ImmediateSqliteDialect({ database: forKysely(file) }) : postgres(location) });
    this.dialect = file ? 'sqlite' : 'postgres';
  }

  async onModuleInit(): Promise<void> {
    if (this.dialect === 'postgres') await this.run(`CREATE SCHEMA IF NOT EXISTS ${SCHEMA}`);
    for (const statement of [...tables(this.dialect), ...SEED]) await this.run(statement);
  }

  async run(statement: string): Promise<void> {
    await this.executeQuery(CompiledQuery.raw(statement));
  }

  onApplicationShutdown(): Promise<void> {
    return this.destroy();
  }
}

function openFile(file: string): DatabaseSync {
  const connection = new DatabaseSync(file, { timeout: 5_000 });
  // Lets other instances read while one writes.
  connection.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL');
  return connection;
}

function postgres(url: string): PostgresDialect {
  const pool = new Pool({ connectionString: url, options: `-c search_path=${SCHEMA}` });
  // Without a listener, an error on an idle connection would crash the process.
  pool.on('error', (error) => Logger.warn(error.message, Database.name));
  return new PostgresDialect({ pool });
}
