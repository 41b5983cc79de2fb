// The contract on MySQL itself. The other specs use MariaDB, until the Jest project `mysql8` repeats them.
Object.assign(globalThis, { PREFER_MYSQL: true });

// Imported afterwards, because the server's module reads that setting when it loads.
const { mysqlConformance } = await import('../../support/stores/mysql-conformance.js');

await mysqlConformance();
