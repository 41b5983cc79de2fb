import { afterAll, describe } from '@jest/globals';
import { mysqlStore, type MysqlMode } from '../../../lib/stores/mysql/index.js';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { mysqlSettings } from '../../support/servers/mysql-settings.js';
import { MysqlBackend } from '../../support/servers/mysql-backend.js';
import { REFUSED } from '../../support/servers/refused.js';
import { conformanceGroups, conformanceVariants } from '../../support/variants.js';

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

// Before the server is started: a wrong name must leave nothing running.
const chosen = conformanceVariants('mysql', variants);
const backend = await MysqlBackend.start();
afterAll(() => backend.stop());

describe.each(chosen)('%s', (mode, guarantees) => {
  const table = `conformance_${mode}`;

  const options = {
    mode: mode as MysqlMode,
    table,
    connectTimeout: '2s',
    ...(mode === 'table' ? {} : { keepAlive: '3s' }),
  } as const;

  storeConformance('mysql', {
    ...conformanceGroups(),
    createStore: () =>
      mysqlStore({
        ...options,
        connection: backend.url,
        // The suite holds dozens of keys at once.
        maxConnections: 60,
      }),
    clientSettings: mysqlSettings(backend.url, (pool) => mysqlStore({ ...options, pool })),
    guarantees,
    modes: mode === 'table' ? ['exclusive', 'shared', 'permits'] : ['exclusive'],
    createRefused: () =>
      mysqlStore({ connection: `mysql://${REFUSED.host}:${REFUSED.port}/app`, mode: mode as MysqlMode }),
    hooks: backend.hooks(table),
  });
});
