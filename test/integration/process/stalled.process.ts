// Takes a lock in an SQL store, and closes the service when the standard input ends.
import { text } from 'node:stream/consumers';
import { createLockService } from '../../../lib/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';

const [connection = '', table] = process.argv.slice(2);
const store = (connection.startsWith('mysql') ? mysqlStore : postgresStore)({ connection, table });
const locks = await createLockService({ store, logger: false });
await locks.withLock('key', { wait: '20s' }, () => undefined);
console.log('ready');
await text(process.stdin);
await locks.close();
