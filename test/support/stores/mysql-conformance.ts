import { afterAll } from '@jest/globals';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { storeConformance, type StoreConformance } from '../../../lib/testing/index.js';
import { migratedHooks, type HostedServer } from './hosted-sql.js';
import { MysqlBackend } from './mysql-backend.js';
import { mysqlSettings } from './mysql-settings.js';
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
  wakeUp: 'poll',
};

const table = 'conformance';
const options = (timeout: number) => ({
  table,
  commandTimeout: timeout,
  connectTimeout: 1.5 * timeout,
});

/**
 * Defines the conformance tests of the store.
 *
 * @param hosted the server to use as the role `app`; without it, a server is started and used as its administrator
 */
export async function mysqlConformance(hosted?: HostedServer<MysqlBackend>): Promise<void> {
  const backend = hosted?.backend ?? (await MysqlBackend.start());
  if (!hosted) afterAll(() => backend.stop());

  const hooks = backend.hooks(table);

  storeConformance(
    `mysql${hosted ? ', restricted' : ''}`,
    {
      groups: hosted ? 'store' : 'all',
      createStore: (timeout) => mysqlStore({ ...options(timeout), connection: hosted?.urlOf('app') ?? backend.url }),
      clientSettings: hosted
        ? 'not applicable: parsing does not depend on privileges'
        : mysqlSettings(backend.url, (pool, timeout) => mysqlStore({ ...options(timeout), pool })),
      guarantees: GUARANTEES,
      modes: ['exclusive', 'shared', 'permits'],
      createRefused: () => mysqlStore({ connection: `mysql://${REFUSED.host}:${REFUSED.port}/app` }),
      hooks: hosted ? await migratedHooks(hosted, hooks, 'mysql', '--table', table) : hooks,
    },
    markingSlowGroups,
  );
}

/** Defines the outage tests of the store over a Unix socket, on a new server. */
export async function mysqlSocketOutages(): Promise<void> {
  const backend = await MysqlBackend.start();
  afterAll(() => backend.stop());

  const url = new URL(backend.url);
  url.searchParams.set('socketPath', await backend.proxy.listenOnSocket());
  socketOutages({ guarantees: GUARANTEES, hooks: backend.hooks(table) }, (timeout) =>
    mysqlStore({ ...options(timeout), connection: url }),
  );
}
