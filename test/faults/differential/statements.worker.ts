// An application that sends given statements through a pool of one connection, with or without the package.
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import mysql from 'mysql2';
import { once, type EventEmitter } from 'node:events';
import { promisify } from 'node:util';
import pg from 'pg';
import { LockModule, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface Config {
  readonly dialect: 'postgres' | 'mysql';
  readonly url: string;
  readonly hasPackage: boolean;
}

/** What one user of the pool does with the connection. */
export interface Use {
  readonly statements: readonly string[];
  /** `queued` sends them all before the first reply, and `emitter` sends each without a callback. */
  readonly style: 'awaited' | 'queued' | 'emitter';
  /** Without the package, the statements run as they are. */
  readonly isLocked: boolean;
}

export interface Report {
  /** The result of each statement, and then the rows of the table. */
  readonly results: unknown[];
  readonly isOpenOnServer: boolean;
  /** Whether each of two locked calls is refused on the connection. */
  readonly refusals: readonly boolean[];
}

/** A result of pg, a header of mysql2, or one of its rows. */
type Result = Partial<pg.QueryResult> & { readonly serverStatus?: number };

interface Connection {
  /** Only pg has these. */
  readonly readyForQuery: boolean;
  getTransactionStatus(): string;
  query(text: unknown, done?: (error: Error | null, result: Result) => void): unknown;
  release(): void;
}

const { dialect, url, hasPackage } = JSON.parse(process.argv[2]!) as Config;
const isMysql = dialect === 'mysql';
const pool = isMysql
  ? mysql.createPool({ uri: url, connectionLimit: 1, multipleStatements: true })
  : new pg.Pool({ connectionString: url, max: 1 });
const connect = () =>
  (pool instanceof pg.Pool
    ? pool.connect()
    : promisify(pool.getConnection.bind(pool))()) as unknown as Promise<Connection>;

@Module({ imports: hasPackage ? [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) })] : [] })
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
const locked = <T>(body: () => Promise<T>) => (hasPackage ? app.get(LockService).withLock('a', body) : body());

const send = (connection: Connection, text: string): Promise<Result> =>
  new Promise((resolve, reject) =>
    connection.query(text, (error, result) => (error ? reject(error) : resolve(result))),
  );
const codeOf = (error: { code?: string }) => error.code ?? String(error);

/** Leaves out what differs between two runs, such as the types' IDs. */
function summaryOf(result: Result | Result[]): unknown {
  if (Array.isArray(result)) return result.map(summaryOf);
  return isMysql ? (result.serverStatus ?? result) : [result.command, result.rowCount, result.rows];
}

function resultOf(connection: Connection, text: string, style: Use['style']): Promise<unknown> {
  if (style !== 'emitter') return send(connection, text).then(summaryOf, codeOf);
  const query = connection.query(isMysql ? text : new pg.Query(text)) as EventEmitter;
  return once(query, 'end').then(() => 'ended', codeOf);
}

async function withConnection<T>(use: (connection: Connection) => Promise<T>): Promise<T> {
  const connection = await connect();
  return use(connection).finally(() => connection.release());
}

function run({ statements, style }: Use): Promise<unknown[]> {
  return withConnection(async (connection) => {
    if (style === 'queued') return Promise.all(statements.map((text) => resultOf(connection, text, style)));
    const results: unknown[] = [];
    for (const text of statements) results.push(await resultOf(connection, text, style));
    return results;
  });
}

async function isOpenOnServer(connection: Connection): Promise<boolean> {
  const reply = await send(connection, isMysql ? 'DO 0' : '');
  return isMysql ? (reply.serverStatus! & 1) === 1 : connection.getTransactionStatus() !== 'I';
}

const commands = {
  async run(uses: readonly Use[]): Promise<Report> {
    const results: unknown[] = [];
    for (const use of uses) results.push(await (use.isLocked ? locked(() => run(use)).catch(codeOf) : run(use)));
    return withConnection(async (connection) => {
      // pg reports an error before the state that follows it.
      if (!isMysql && !connection.readyForQuery) await once(connection as never, 'drain');
      const isRefused = async () =>
        (await locked(() => send(connection, isMysql ? 'DO 1' : 'SELECT 1')).catch(codeOf)) === 'LOCK_OPTIONS';
      const report = {
        refusals: [await isRefused(), await isRefused()],
        isOpenOnServer: await isOpenOnServer(connection),
      };
      await send(connection, isMysql ? 'ROLLBACK AND NO CHAIN; SET autocommit = 1, completion_type = 0' : 'ROLLBACK');
      results.push(summaryOf(await send(connection, 'SELECT id FROM item ORDER BY id')));
      await send(connection, 'DELETE FROM item');
      return { results, ...report };
    });
  },
};

export type Commands = typeof commands;

answerCalls(commands);
