import { afterAll } from '@jest/globals';
import { mysqlStore, type MysqlMode } from '../../../lib/stores/mysql/index.js';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { mysqlSettings } from '../../support/servers/mysql-settings.js';
import { MysqlBackend } from '../../support/servers/mysql-backend.js';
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

/** Starts a server and defines the conformance tests of one mode. Each mode has its own spec, so that they run in parallel. */
export async function mysqlConformance(mode: keyof typeof variants): Promise<void> {
  const backend = await MysqlBackend.start();
  afterAll(() => backend.stop());
  const guarantees = variants[mode];
  const table = `conformance_${mode}`;

  const options = {
    mode,
    table,
    commandTimeout: '2s',
    connectTimeout: '3s',
    ...(mode === 'table' ? {} : { keepAlive: '9s' }),
  } as const;

  storeConformance(`mysql ${mode}`, {
    createStore: () =>
      mysqlStore({
        ...options,
        connection: backend.url,
        // The suite holds dozens of keys at once.
        maxConnections: 30,
      }),
    clientSettings: mysqlSettings(backend.url, (pool) => mysqlStore({ ...options, pool })),
    guarantees,
    modes: mode === 'table' ? ['exclusive', 'shared', 'permits'] : ['exclusive'],
    createRefused: () => mysqlStore({ connection: `mysql://${REFUSED.host}:${REFUSED.port}/app`, mode }),
    hooks: backend.hooks(table),
  });
}
