import type { EventEmitter } from 'node:events';
import { call, inherits, prototypeWith } from '../../utils/members.js';
import { wrap } from '../../utils/method-wrappers.js';
import { PG_PLAIN } from '../results.js';
import { has, type Client, type Statement } from './common/client.js';
import { bindCallback, stepOf, type Admit, type Driver } from './common/driver.js';
import type { Transactions } from './common/transactions.js';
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

export const pgTransactions: Transactions = {
  isOpen: (db) => inherits(db, 'getTransactionStatus') && call(db, 'getTransactionStatus') === 'T',
};

interface PgClient {
  /** Private. No public event reports each change of the state, and older clients lack `getTransactionStatus()`. */
  readonly connection?: EventEmitter;
}

interface PgQuery {
  readonly text?: unknown;
  callback?: unknown;
  /** Only a cursor or a stream has these. */
  readonly submit?: unknown;
  handleError(error: unknown, connection: unknown): void;
}

export const pgDriver: Driver = {
  name: 'pg',
  file: /[\\/]pg[\\/]lib[\\/]client\.js$/,
  pool: { file: /[\\/]pg-pool[\\/]index\.js$/, method: 'connect' },
  watch(Client, open) {
    const prototype = prototypeWith(Client, 'query');
    const clients = new WeakMap<PgClient, Admit>();
    const watchClient = (tx: PgClient): Admit => {
      let state: 'open' | 'idle' = 'idle';
      const onReady = ({ status }: { readonly status: string }): void =>
        void (state = status === 'I' ? 'idle' : 'open');
      tx.connection?.prependListener('readyForQuery', onReady);
      return open({ dialect: 'postgres', tx, state: () => state });
    };
    wrap(prototype, ['query'], (send, args, self) => {
      const [client, query] = [self as PgClient, Object(args[0]) as PgQuery];
      const step = stepOf(typeof args[0] === 'string' ? args[0] : query.text);
      const refusal = clients.getOrInsertComputed(client, watchClient)(step);
      if (refusal === undefined) return send(bindCallback(args));
      const ended = Promise.allSettled([step.kind === 'commit' && send(['ROLLBACK'])]);
      const callback = [...args, query.callback].find((arg) => typeof arg === 'function');
      if (query.submit === undefined && callback === undefined) return ended.then(() => Promise.reject(refusal));
      if (query.submit !== undefined) query.callback = callback;
      void ended.then(() =>
        query.submit ? query.handleError(refusal, client.connection) : (callback as (error: Error) => void)(refusal),
      );
      return query.submit && query;
    });
    return prototype !== undefined;
  },
};
