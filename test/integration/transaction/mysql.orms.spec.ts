import { mysqlOrms } from '../../support/orms/clients.mjs';
import { onMysql } from '../../support/servers/mysql-server.js';
import { everyClientOnMysql } from './every-client.on-servers.js';

// It prepares its statements, among them SAVEPOINT: MySQL refuses that, and mysql.spec.ts has the error.
const refused = onMysql ? ['prisma with adapter-mariadb'] : [];
everyClientOnMysql(Object.fromEntries(Object.entries(mysqlOrms).filter(([name]) => !refused.includes(name))));
