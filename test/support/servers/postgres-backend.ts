import pg from 'pg';
import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { PostgresServer } from './postgres-server.js';
import { behindProxy, ProxiedServer } from './proxied-server.js';
import { proxyFaults } from './proxy-faults.js';

/** A PostgreSQL behind a proxy: what the conformance suite and the fault tests break. */
export class PostgresBackend extends ProxiedServer<PostgresServer> {
  static async start(): Promise<PostgresBackend> {
    return new PostgresBackend(...(await behindProxy('TEST_POSTGRES_URL', 5432, () => PostgresServer.start())));
  }

  hooks(tables: readonly string[]): ConformanceHooks {
    return {
      ...proxyFaults(this.proxy, this.server),
      loseData:
        tables.length > 0
          ? () => this.query(tables.map((name) => `DROP ${name};`).join(' ')).then(() => undefined)
          : 'not applicable: a database loses its sessions with its data, and what stands in it is not this mode’s',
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
