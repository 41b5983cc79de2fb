import { afterAll, describe } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { pgSettings } from '../../support/servers/pg-settings.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { REFUSED } from '../../support/servers/refused.js';
import { conformanceGroups, conformanceVariants } from '../../support/variants.js';

interface Variant {
  readonly fifo: boolean;
  readonly expiry: StoreGuarantees['expiry'];
  /** What a server that has lost its data has lost. */
  readonly tables: readonly string[];
  readonly maxConnections?: number;
}

const TABLE = 'conformance_table';
const variants: Record<'table' | 'row' | 'advisory', Variant> = {
  table: {
    fifo: true,
    expiry: 'lease',
    tables: [`TABLE ${TABLE}`, `TABLE ${TABLE}_waiter`, `SEQUENCE ${TABLE}_fence`],
  },
  // Each of its locks takes a session.
  row: { fifo: false, expiry: 'connection', tables: [], maxConnections: 120 },
  advisory: { fifo: true, expiry: 'connection', tables: [] },
};

const MODES = {
  table: ['exclusive', 'shared', 'permits'],
  row: ['exclusive'],
  advisory: ['exclusive', 'shared'],
} as const;

// Before the server is started: a wrong name must leave nothing running.
const chosen = conformanceVariants('postgres', variants);
const backend = await PostgresBackend.start();
afterAll(() => backend.stop());

describe.each(chosen)('%s', (name, { fifo, expiry, tables, maxConnections }) => {
  const mode = name as keyof typeof variants;
  const options = {
    mode,
    table: `conformance_${mode}`,
    connectTimeout: '2s',
    keepAlive: '3s',
  } as const;

  storeConformance('postgres', {
    ...conformanceGroups(),
    createStore: () =>
      postgresStore({
        ...options,
        connection: backend.url,
        ...(maxConnections === undefined ? {} : { maxConnections }),
      }),
    clientSettings: pgSettings(backend.url, (pool) => postgresStore({ ...options, pool })),
    guarantees: {
      ownership: true,
      fencing: 'global',
      survivesFailover: false,
      fifo,
      reach: 'network',
      expiry,
      wakeUp: 'push',
    },
    modes: MODES[mode],
    createRefused: () => postgresStore({ connection: `postgres://${REFUSED.host}:${REFUSED.port}/app`, mode }),
    hooks: backend.hooks(tables),
  });
});
