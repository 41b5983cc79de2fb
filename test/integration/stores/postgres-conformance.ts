import { afterAll } from '@jest/globals';
import type { StoreGuarantees } from '../../../lib/core/contract/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { storeConformance } from '../../../lib/testing/index.js';
import { migratedHooks, type HostedServer } from '../../support/servers/hosted-sql.js';
import { pgSettings } from '../../support/servers/pg-settings.js';
import { PostgresBackend } from '../../support/servers/postgres-backend.js';
import { REFUSED } from '../../support/servers/refused.js';

interface Variant {
  readonly fifo: boolean;
  readonly expiry: StoreGuarantees['expiry'];
  /** The tables to drop in order to simulate a loss of data. */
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
  row: { fifo: false, expiry: 'connection', tables: [], maxConnections: 30 },
  advisory: { fifo: true, expiry: 'connection', tables: [] },
};

const MODES = {
  table: ['exclusive', 'shared', 'permits'],
  row: ['exclusive'],
  advisory: ['exclusive', 'shared'],
} as const;

/**
 * Defines the conformance tests of one mode. Each mode has its own spec, so that they run in parallel.
 *
 * @param hosted the server to use as the role `app`; without it, a server is started and used as its administrator
 */
export async function postgresConformance(
  mode: keyof typeof variants,
  hosted?: HostedServer<PostgresBackend>,
): Promise<void> {
  const backend = hosted?.backend ?? (await PostgresBackend.start());
  if (!hosted) afterAll(() => backend.stop());
  const { fifo, expiry, tables, maxConnections } = variants[mode];
  const table = `conformance_${mode}`;
  const options = (timeout: number) => ({
    mode,
    table,
    commandTimeout: timeout,
    connectTimeout: 1.5 * timeout,
    keepAlive: '9s' as const,
  });

  const hooks = backend.hooks(tables);

  storeConformance(`postgres ${mode}${hosted ? ', restricted' : ''}`, {
    createStore: (timeout) =>
      postgresStore({
        ...options(timeout),
        connection: hosted?.urlOf('app') ?? backend.url,
        ...(maxConnections === undefined ? {} : { maxConnections }),
      }),
    clientSettings: hosted
      ? 'not applicable: parsing does not depend on privileges'
      : pgSettings(backend.url, (pool, timeout) => postgresStore({ ...options(timeout), pool })),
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
    hooks: hosted ? await migratedHooks(hosted, hooks, 'postgres', '--mode', mode, '--table', table) : hooks,
  });
}
