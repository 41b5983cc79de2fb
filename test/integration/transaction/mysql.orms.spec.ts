import { mysqlOrms } from '../../support/orms/clients.mjs';
import { onMysql } from '../../support/servers/mysql-server.js';
import { everyClientOnMysql } from './every-client.on-servers.js';

// It prepares its statements, and MySQL cannot prepare SAVEPOINT. mysql.spec.ts tests that error.
const refused = onMysql ? ['prisma with adapter-mariadb'] : [];
everyClientOnMysql(Object.fromEntries(Object.entries(mysqlOrms).filter(([name]) => !refused.includes(name))));
