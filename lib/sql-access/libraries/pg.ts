import { call, inherits, type Members } from '../../utils/members.js';
import { PG_PLAIN } from '../results.js';
import { has, type Client, type Statement } from './common/client.js';
import { MOCK_ADVICE, notATransaction } from './common/unusable.js';

export interface Pg {
  query(config: object): Promise<{ rows: unknown; rowCount: unknown }>;
  connect(): unknown;
  getTransactionStatus?(): string | null;
  /** Both are private. */
  readonly readyForQuery?: boolean;
  readonly pipeline?: boolean;
}

export function pg(db: unknown): Client | undefined {
  if (!has<Pg>(db, 'query', 'connect')) return undefined;
  // Whatever is not a Client counts as a Pool, even a mocked TypeORM QueryRunner.
  const isClient = 'connectionParameters' in db;
  const run = ({ sql, values, plain }: Statement) => db.query({ ...(plain && PG_PLAIN), text: sql, values });
  // In a pipeline, the replies to later statements can arrive in the same tick.
  const isStillOpen = () => !db.pipeline && db.readyForQuery === true && db.getTransactionStatus?.() === 'T';
  return {
    name: isClient ? 'a Client of pg' : 'a Pool of pg',
    database: 'postgres',
    placeholders: 'native',
    query: async (statement) => (await run(statement)).rows,
    execute: async (statement) => (await run(statement)).rowCount,
    transaction: () =>
      isClient
        ? { connection: db, origin: db, isKnownOpen: false, isStillOpen }
        : notATransaction(`a client from pool.connect() after its BEGIN. ${MOCK_ADVICE}`),
  };
}

export const isOpenInPg = (db: Members): boolean =>
  inherits(db, 'getTransactionStatus') && call(db, 'getTransactionStatus') === 'T';
