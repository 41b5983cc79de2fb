import type { TransactionSource } from '../../../lib/transaction/index.js';

export type Rows = Record<string, unknown>[];
export type RunSql = (text: string) => Promise<Rows>;
export type Body<T> = (tx: TransactionSource, sql: RunSql) => Promise<T>;

/** A uniform interface to one library on one database. */
export interface TestClient {
  /** Commits when the callback resolves, and rolls back when it rejects. */
  transaction<T>(body: Body<T>): Promise<T>;
  /** The library's objects that could be mistaken for a transaction. */
  readonly notTransactions: () => Promise<Record<string, unknown>>;
  close(): Promise<void>;
}

export type MakeClient = (url: string) => Promise<TestClient>;

/** Runs a callback between explicit BEGIN and COMMIT statements. */
export async function between<T>(sql: RunSql, tx: TransactionSource, body: Body<T>): Promise<T> {
  await sql('START TRANSACTION');
  try {
    const result = await body(tx, sql);
    await sql('COMMIT');
    return result;
  } catch (error) {
    await sql('ROLLBACK').catch(() => undefined);
    throw error;
  }
}
