import type { EventEmitter } from 'node:events';
import { MYSQL_STATUS } from '../../sql-access/results.js';
import { withCurrentValues } from '../../utils/async-context.js';
import { prototypeWith } from '../../utils/members.js';
import { stepOf, type Admit, type Driver, type DriverConnection } from '../transactions/driver.js';
import { MysqlHistory } from '../transactions/mysql-history.js';
import { wrap } from '../wrappers.js';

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
  watch(Connection, open) {
    const prototype = prototypeWith(Connection, 'addCommand');
    const connections = new WeakMap<Mysql2Connection, { admit: Admit; history: MysqlHistory }>();
    const replied = new WeakMap<Mysql2Connection, number>();
    const watchConnection = (tx: Mysql2Connection) => {
      const status = () => (tx.authorized ? (tx.serverStatus ?? replied.get(tx)) : undefined);
      return {
        admit: open({ dialect: 'mysql', tx, state: () => stateOf(status()) }),
        history: new MysqlHistory(status),
      };
    };
    wrap(prototype, ['addCommand'], (send, args, self) => {
      const [connection, command] = [self as Mysql2Connection, args[0] as Command];
      const rollsBack = command.user !== undefined || command.constructor.name === 'ResetConnection';
      const { sql = rollsBack ? 'ROLLBACK' : command.statement?.query, onResult } = command;
      if (sql === undefined) return send(args);
      const step = stepOf(sql);
      const { admit, history } = connections.getOrInsertComputed(connection, watchConnection);
      const refusal = admit(step);
      if (refusal !== undefined) {
        const fail = (): void => {
          if (onResult) onResult(refusal);
          else command.emit('error', refusal);
          command.emit('end');
        };
        if (step.kind === 'commit') connection.query('ROLLBACK', fail);
        else queueMicrotask(fail);
        return command;
      }
      history.note(sql, step);
      if (step.kind === 'commit' || step.kind === 'rollback') replied.delete(connection);
      if (onResult === undefined) return send(args);
      command.onResult = withCurrentValues((error: unknown, ...reply: unknown[]) => {
        const { serverStatus } = Object(Array.isArray(reply[0]) ? reply[0].at(-1) : reply[0]) as Mysql2Connection;
        if (serverStatus !== undefined) replied.set(connection, serverStatus);
        onResult.call(command, error, ...reply);
      });
      return send(args);
    });
    return prototype !== undefined;
  },
};

function stateOf(status: number = MYSQL_STATUS.autocommit): ReturnType<DriverConnection['state']> {
  if (status & MYSQL_STATUS.inTransaction) return 'open';
  return status & MYSQL_STATUS.autocommit ? 'idle' : 'implicit';
}
