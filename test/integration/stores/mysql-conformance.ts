import { afterAll } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { mysqlStore, type MysqlMode } from '../../../lib/stores/sql/mysql/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { migratedHooks, type HostedServer } from '../../support/servers/hosted-sql.js';
import { MysqlBackend } from '../../support/servers/mysql-backend.js';
import { mysqlSettings } from '../../support/servers/mysql-settings.js';
import { REFUSED } from '../../support/servers/refused.js';

const session: StoreGuarantees = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: false,
  reach: 'network',
  expiry: 'connection',
  wakeUp: 'push',
};

const variants: Record<MysqlMode, StoreGuarantees> = {
  table: { ...session, fifo: true, expiry: 'lease', wakeUp: 'poll' },
  row: session,
  named: session,
};

/**
 * Defines the conformance tests of one mode. Each mode has its own spec, so that they run in parallel.
 *
 * @param hosted the server to use as the role `app`; without it, a server is started and used as its administrator
 */
export async function mysqlConformance(
  mode: keyof typeof variants,
  hosted?: HostedServer<MysqlBackend>,
): Promise<void> {
  const backend = hosted?.backend ?? (await MysqlBackend.start());
  if (!hosted) afterAll(() => backend.stop());
  const guarantees = variants[mode];
  const table = `conformance_${mode}`;

  const options = (timeout: number) => ({
    mode,
    table,
    commandTimeout: timeout,
    connectTimeout: 1.5 * timeout,
    ...(mode === 'table' ? {} : { keepAlive: '9s' as const }),
  });

  const hooks = backend.hooks(table);

  storeConformance(`mysql ${mode}${hosted ? ', restricted' : ''}`, {
    createStore: (timeout) =>
      mysqlStore({
        ...options(timeout),
        connection: hosted?.urlOf('app') ?? backend.url,
        // The suite holds dozens of keys at once.
        maxConnections: 30,
      }),
    clientSettings: hosted
      ? 'not applicable: parsing does not depend on privileges'
      : mysqlSettings(backend.url, (pool, timeout) => mysqlStore({ ...options(timeout), pool })),
    guarantees,
    modes: mode === 'table' ? ['exclusive', 'shared', 'permits'] : ['exclusive'],
    createRefused: () => mysqlStore({ connection: `mysql://${REFUSED.host}:${REFUSED.port}/app`, mode }),
    hooks: hosted ? await migratedHooks(hosted, hooks, 'mysql', '--mode', mode, '--table', table) : hooks,
  });
}
