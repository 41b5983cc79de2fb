import mysql from 'mysql2/promise';
import type { ConformanceHooks } from '../../../lib/testing/index.js';
import { MysqlServer } from '../../../tools/servers/mysql-server.js';
import { behindProxy, ProxiedServer } from '../../../tools/servers/proxied-server.js';
import { proxyFaults } from './proxy-faults.js';

/** A MariaDB (or MySQL) behind a proxy: what the conformance suite and the fault tests break. */
export class MysqlBackend extends ProxiedServer<MysqlServer> {
  static async start(): Promise<MysqlBackend> {
    return new MysqlBackend(...(await behindProxy('TEST_MYSQL_URL', 3306, () => MysqlServer.start())));
  }

  /** @param table what the store's tables are called */
  hooks(table: string): ConformanceHooks {
    const { server } = this;
    return {
      ...proxyFaults(this.proxy, this.server),
      loseData: server
        ? async () => {
            await server.restart();
            await this.dropTables(table);
          }
        : 'not applicable: the server of TEST_MYSQL_URL is not ours to restart',
    };
  }

  async dropTables(table: string): Promise<void> {
    const connection = await mysql.createConnection(this.directUrl);
    const names = ['', '_waiter', '_queued'].map((suffix) => `\`${table}${suffix}\``);
    await connection.query(`DROP TABLE IF EXISTS ${names.join(', ')}`);
    await connection.end();
  }
}
