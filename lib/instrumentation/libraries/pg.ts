import type { EventEmitter } from 'node:events';
import { prototypeWith } from '../../utils/members.js';
import { Changes } from '../changes.js';
import { bindCallback, stepOf, type Admit, type Driver } from '../transactions/driver.js';
import { wrap } from '../wrappers.js';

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
      const changes = Changes.current;
      const onReady = ({ status }: { readonly status: string }): void => {
        if (changes?.isActive) state = status === 'I' ? 'idle' : 'open';
        else tx.connection?.off('readyForQuery', onReady);
      };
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
