import pg from 'pg';
import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { behindProxy, ProxiedServer } from '../../../tools/servers/proxied-server.js';
import { proxyFaults } from './proxy-faults.js';

/** A PostgreSQL behind a proxy: what the conformance suite and the fault tests break. */
export class PostgresBackend extends ProxiedServer<PostgresServer> {
  static async start(): Promise<PostgresBackend> {
    return new PostgresBackend(...(await behindProxy('TEST_POSTGRES_URL', 5432, () => PostgresServer.start())));
  }

  /** @param table the `table` option of the store */
  hooks(table: string): ConformanceHooks {
    return {
      ...proxyFaults(this.proxy, this.server),
      loseData: async () => {
        await this.query(`DROP TABLE ${table}, ${table}_waiter; DROP SEQUENCE ${table}_fence`);
      },
    };
  }

  /** Past the proxy, on a connection of its own. */
  async query(text: string, values: unknown[] = []): Promise<Record<string, never>[]> {
    const client = new pg.Client({ connectionString: this.directUrl });
    await client.connect();
    try {
      return (await (values.length > 0 ? client.query(text, values) : client.query(text))).rows as never;
    } finally {
      await client.end();
    }
  }
}
