// The contract on MySQL 8.4. The other specs of this level use MariaDB.
Object.assign(globalThis, { PREFER_MYSQL: true });

// Imported afterwards, because the server's module reads that setting when it loads.
const { mysqlConformance } = await import('../../support/stores/mysql-conformance.js');

await mysqlConformance();
