import { call, inherits } from '../../utils/members.js';
import { PG_PLAIN } from '../results.js';
import { has, type Client, type Statement } from './common/client.js';
import type { Transactions } from './common/transactions.js';
import { MOCK_ADVICE, notATransaction } from './common/unusable.js';

export interface Pg {
  query(config: object): Promise<{ rows: unknown; rowCount: unknown }>;
  connect(): unknown;
}

export function pg(db: unknown): Client | undefined {
  if (!has<Pg>(db, 'query', 'connect')) return undefined;
  // Any object with query() and connect() that is not a Client counts as a Pool, even a mocked TypeORM QueryRunner.
  const isClient = 'connectionParameters' in db;
  const run = ({ sql, values, plain }: Statement) => db.query({ ...(plain && PG_PLAIN), text: sql, values });
  return {
    name: isClient ? 'a Client of pg' : 'a Pool of pg',
    database: 'postgres',
    placeholders: 'native',
    query: async (statement) => (await run(statement)).rows,
    execute: async (statement) => (await run(statement)).rowCount,
    transaction: () =>
      isClient
        ? { connection: db, origin: db, isKnownOpen: false }
        : notATransaction(`a client from pool.connect() after its BEGIN. ${MOCK_ADVICE}`),
  };
}

export const pgTransactions: Transactions = {
  isOpen: (db) => inherits(db, 'getTransactionStatus') && call(db, 'getTransactionStatus') === 'T',
};
