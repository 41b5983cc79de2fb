/** The rows of the README's table of guarantees: for each store, the options of each mode. */
const ROWS = {
  redis: { redis: { url: 'redis://localhost' } },
  redlock: { redlock: { urls: ['redis://a', 'redis://b', 'redis://c'] } },
  postgres: {
    'postgres table': { connection: 'postgres://localhost/locks', mode: 'table' },
    'postgres row': { connection: 'postgres://localhost/locks', mode: 'row' },
    'postgres advisory': { connection: 'postgres://localhost/locks', mode: 'advisory' },
  },
  mysql: {
    'mysql table': { connection: 'mysql://localhost/locks', mode: 'table' },
    'mysql row': { connection: 'mysql://localhost/locks', mode: 'row' },
    'mysql named': { connection: 'mysql://localhost/locks', mode: 'named' },
  },
  etcd: { etcd: { hosts: 'http://localhost:2379' } },
  zookeeper: { zookeeper: { connectionString: 'localhost:2181' } },
  sqlite: { sqlite: { filename: 'locks.db' } },
  memory: { memory: {} },
};

/**
 * Returns the name and guarantees of every row. No store is opened.
 *
 * @param load imports a store by its name
 */
export async function documentedStores(load) {
  const rows = [];
  for (const [name, modes] of Object.entries(ROWS)) {
    const { [`${name}Store`]: factory } = await load(name);
    for (const [row, options] of Object.entries(modes)) {
      rows.push({ name: row, guarantees: factory(options).guarantees });
    }
  }
  return rows;
}
