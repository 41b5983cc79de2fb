import type { EventEmitter } from 'node:events';
import { prototypeWith } from '../../utils/members.js';
import { Changes } from '../changes.js';
import { bindCallback, type ConnectionState, type Driver } from '../transactions/driver.js';
import { stepsOf } from '../transactions/steps.js';
import { WatchedConnection } from '../transactions/watched-connection.js';
import { wrap } from '../wrappers.js';

interface PgClient {
  getTransactionStatus?(): string | null;
  /** Private. No public event reports each change of the state, and older clients lack `getTransactionStatus()`. */
  readonly connection?: EventEmitter;
  /** Private. The queries behind the running one. Older clients have only the first name, which is now deprecated. */
  readonly queryQueue?: readonly unknown[];
  readonly _queryQueue?: readonly unknown[];
  readonly _sentQueryQueue?: readonly unknown[];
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
  watch(Client) {
    const prototype = prototypeWith(Client, 'query');
    const clients = new WeakMap<PgClient, WatchedConnection>();
    wrap(prototype, ['query'], (send, args, self) => {
      const [client, query] = [self as PgClient, Object(args[0]) as PgQuery];
      const steps = stepsOf(typeof args[0] === 'string' ? args[0] : query.text, 'postgres');
      const { error: refusal, rollsBack } = clients.getOrInsertComputed(client, watchClient).admit(steps) ?? {};
      if (refusal === undefined) return send(bindCallback(args));
      const ended = Promise.allSettled([rollsBack && send(['ROLLBACK'])]);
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

function watchClient(client: PgClient): WatchedConnection {
  const watched = new WatchedConnection({ dialect: 'postgres', tx: client }, stateOf(client.getTransactionStatus?.()));
  const changes = Changes.current;
  const onReady = ({ status }: { readonly status: string }): void => {
    if (changes?.isActive) watched.onReply(stateOf(status), !hasQueuedQueries(client));
    else client.connection?.off('readyForQuery', onReady);
  };
  client.connection?.prependListener('readyForQuery', onReady);
  return watched;
}

/** `E` is a transaction in which a statement has failed. */
const stateOf = (status: unknown): ConnectionState => (status === 'T' || status === 'E' ? 'open' : 'idle');

const hasQueuedQueries = (client: PgClient): boolean =>
  Boolean((client._queryQueue ?? client.queryQueue)?.length) || Boolean(client._sentQueryQueue?.length);
