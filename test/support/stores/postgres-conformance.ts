import { dirname } from 'node:path';
import { afterAll } from '@jest/globals';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { storeConformance, type StoreConformance } from '../../../lib/testing/index.js';
import { migratedHooks, type HostedServer } from './hosted-sql.js';
import { pgSettings } from './pg-settings.js';
import { PostgresBackend } from './postgres-backend.js';
import { REFUSED } from './refused.js';
import { socketOutages } from './socket-outages.js';
import { markingSlowGroups } from '../slow.js';

const GUARANTEES: StoreConformance['guarantees'] = {
  ownership: true,
  fencing: 'global',
  survivesFailover: false,
  fifo: true,
  reach: 'network',
  expiry: 'lease',
  wakeUp: 'push',
};

const table = 'conformance';
const options = (timeout: number) => ({
  table,
  commandTimeout: timeout,
  connectTimeout: 1.5 * timeout,
  keepAlive: '9s' as const,
});

/**
 * Defines the conformance tests of the store.
 *
 * @param hosted the server to use as the role `app`; without it, a server is started and used as its administrator
 */
export async function postgresConformance(hosted?: HostedServer<PostgresBackend>): Promise<void> {
  const backend = hosted?.backend ?? (await PostgresBackend.start());
  if (!hosted) afterAll(() => backend.stop());

  const hooks = backend.hooks(table);

  storeConformance(
    `postgres${hosted ? ', restricted' : ''}`,
    {
      groups: hosted ? 'store' : 'all',
      createStore: (timeout) => postgresStore({ ...options(timeout), connection: hosted?.urlOf('app') ?? backend.url }),
      clientSettings: hosted
        ? 'not applicable: parsing does not depend on privileges'
        : pgSettings(backend.url, (pool, timeout) => postgresStore({ ...options(timeout), pool })),
      guarantees: GUARANTEES,
      modes: ['exclusive', 'shared', 'permits'],
      createRefused: () => postgresStore({ connection: `postgres://${REFUSED.host}:${REFUSED.port}/app` }),
      hooks: hosted ? await migratedHooks(hosted, hooks, 'postgres', '--table', table) : hooks,
    },
    markingSlowGroups,
  );
}

/** Defines the outage tests of the store over a Unix socket, on a new server. */
export async function postgresSocketOutages(): Promise<void> {
  const backend = await PostgresBackend.start();
  afterAll(() => backend.stop());

  const url = new URL(backend.url);
  url.searchParams.set('host', dirname(await backend.proxy.listenOnSocket(`.s.PGSQL.${url.port}`)));
  socketOutages({ guarantees: GUARANTEES, hooks: backend.hooks(table) }, (timeout) =>
    postgresStore({ ...options(timeout), connection: url }),
  );
}
