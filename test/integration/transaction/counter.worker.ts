// A process that increments a row of the table `counter` under a transaction lock.
import mysql from 'mysql2/promise';
import pg from 'pg';
import { lockInTransaction, type SqlClient } from '../../../lib/transaction/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export interface CounterConfig {
  readonly url: string;
  readonly mode: 'advisory' | 'row';
  /** The id of the row, and the key of its lock. */
  readonly id: string;
}

const { url, mode, id } = JSON.parse(process.argv[2]!) as CounterConfig;

async function connect(): Promise<{ tx: SqlClient; sql: (text: string) => Promise<{ value: number }[]> }> {
  if (url.startsWith('postgres')) {
    const client = new pg.Client(url);
    await client.connect();
    return { tx: client, sql: async (text) => (await client.query(text)).rows };
  }
  const connection = await mysql.createConnection(url);
  return { tx: connection, sql: async (text) => (await connection.query(text))[0] as never };
}

const { tx, sql } = await connect();

const commands = {
  sql,
  read: async () => (await sql(`SELECT value FROM counter WHERE id = '${id}'`))[0]!.value,
  /** Leaves the transaction open, and returns the fencing token if one was requested. */
  async increment(fencing: boolean): Promise<string> {
    await sql('START TRANSACTION');
    const { fencingToken } = await lockInTransaction(tx, id, { mode, fencing, wait: '30s' });
    await sql(`UPDATE counter SET value = ${(await commands.read()) + 1} WHERE id = '${id}'`);
    return String(fencingToken);
  },
};
export type CounterCommands = typeof commands;

answerCalls(commands);
