import { errorMonitor, type EventEmitter } from 'node:events';
import { MYSQL_ERRNO, MYSQL_STATUS } from '../../sql-access/results.js';
import { withCurrentValues } from '../../utils/async-context.js';
import { prototypeWith } from '../../utils/members.js';
import type { ConnectionState, Driver } from '../transactions/driver.js';
import { MysqlHistory } from '../transactions/mysql-history.js';
import { isDataQuery, stepsOf } from '../transactions/steps.js';
import { WatchedConnection, type Refusal } from '../transactions/watched-connection.js';
import { wrap } from '../wrappers.js';

const MAY_ROLL_BACK: readonly number[] = Object.values(MYSQL_ERRNO);

interface Mysql2Connection {
  /** Both are private. Older versions have the status only in their replies. */
  readonly serverStatus?: number;
  readonly authorized?: boolean;
  query(sql: string, done: () => void): unknown;
}

interface Command extends EventEmitter {
  readonly sql?: string;
  /** Set for a prepared statement. */
  readonly statement?: { readonly query: string };
  /** Set for `changeUser()`, which rolls back, as does `reset()`. */
  readonly user?: string;
  onResult?: (error: unknown, ...reply: unknown[]) => void;
}

/** The diagnostics channels of mysql2 name no connection, and cannot refuse a statement. */
export const mysql2Driver: Driver = {
  name: 'mysql2',
  file: /[\\/]mysql2[\\/]lib[\\/](base[\\/])?connection\.js$/,
  pool: { file: /[\\/]mysql2[\\/]lib[\\/](base[\\/])?pool\.js$/, method: 'getConnection' },
  watch(Connection) {
    const prototype = prototypeWith(Connection, 'addCommand');
    const watches = new WeakMap<Mysql2Connection, Mysql2Watch>();
    wrap(prototype, ['addCommand'], (send, args, self) => {
      const [connection, command] = [self as Mysql2Connection, args[0] as Command];
      const resets = command.user !== undefined || command.constructor.name === 'ResetConnection';
      const { sql = resets ? 'ROLLBACK' : command.statement?.query, onResult } = command;
      if (sql === undefined) return send(args);
      const refusal = watches.getOrInsertComputed(connection, watchConnection).admit(command, sql);
      if (refusal === undefined) return send(args);
      const fail = (): void => {
        if (onResult) onResult(refusal.error);
        else command.emit('error', refusal.error);
        command.emit('end');
      };
      if (refusal.rollsBack) connection.query('ROLLBACK', fail);
      else queueMicrotask(fail);
      return command;
    });
    return prototype !== undefined;
  },
};

const watchConnection = (connection: Mysql2Connection): Mysql2Watch => new Mysql2Watch(connection);

/** Reports the commands of one connection, and their replies. */
class Mysql2Watch {
  readonly #watched: WatchedConnection;
  readonly #history = new MysqlHistory(() => this.#status);
  /** The flags of the last reply that had any. */
  #repliedStatus: number | undefined;
  /** Set after an error, and at first on older versions, until the next reply with flags. */
  #stateWithoutFlags: ConnectionState | undefined;
  #sent = 0;

  constructor(private readonly connection: Mysql2Connection) {
    if (this.#status === undefined) this.#stateWithoutFlags = 'unknown';
    this.#watched = new WatchedConnection({ dialect: 'mysql', tx: connection }, this.#state);
  }

  admit(command: Command, sql: string): Refusal | undefined {
    const steps = stepsOf(sql, 'mysql');
    const refusal = this.#watched.admit(steps);
    if (refusal !== undefined) return refusal;
    this.#history.note(sql, steps);
    if (steps.some(({ kind }) => kind === 'commit' || kind === 'rollback')) this.#repliedStatus = undefined;
    this.#watchReply(command, sql);
    return undefined;
  }

  #watchReply(command: Command, sql: string): void {
    const number = (this.#sent += 1);
    const onReply = (error: unknown, header?: unknown): void => {
      if (error) this.#noteError(error, sql);
      else this.#noteSuccess(header);
      this.#watched.onReply(this.#state, number === this.#sent);
    };
    const { onResult } = command;
    if (onResult === undefined) {
      let failure: unknown;
      // A listener for `error` would keep an unhandled one from being thrown.
      command.once(errorMonitor, (error) => onReply((failure = error)));
      command.once('end', () => failure ?? onReply(undefined));
      return;
    }
    command.onResult = withCurrentValues((error: unknown, ...reply: unknown[]) => {
      onReply(error, Array.isArray(reply[0]) ? reply[0].at(-1) : reply[0]);
      onResult.call(command, error, ...reply);
    });
  }

  #noteSuccess(header: unknown): void {
    // It can also be the last row of a result, with a column named serverStatus.
    const isHeader = (Object(header) as { constructor?: { name: string } }).constructor?.name === 'ResultSetHeader';
    const { serverStatus } = isHeader ? (header as Mysql2Connection) : this.connection;
    if (serverStatus !== undefined) [this.#repliedStatus, this.#stateWithoutFlags] = [serverStatus, undefined];
  }

  /** An error has no flags. A statement such as `CREATE TABLE` commits even if it fails. */
  #noteError(error: unknown, sql: string): void {
    const { errno = 0 } = error as { readonly errno?: number };
    if (errno === MYSQL_ERRNO.deadlock) this.#stateWithoutFlags = 'idle';
    else if (MAY_ROLL_BACK.includes(errno) || !isDataQuery(sql, 'mysql')) this.#stateWithoutFlags = 'unknown';
  }

  get #status(): number | undefined {
    return this.connection.authorized ? (this.connection.serverStatus ?? this.#repliedStatus) : undefined;
  }

  get #state(): ConnectionState {
    return this.#stateWithoutFlags ?? ((this.#status ?? 0) & MYSQL_STATUS.inTransaction ? 'open' : 'idle');
  }
}
