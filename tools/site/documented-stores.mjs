/** The rows of the table of guarantees in which-lock.md: the options of each store. */
const ROWS = {
  redis: { url: 'redis://localhost' },
  redlock: { urls: ['redis://a', 'redis://b', 'redis://c'] },
  postgres: { connection: 'postgres://localhost/locks' },
  mysql: { connection: 'mysql://localhost/locks' },
  mongodb: { url: 'mongodb://localhost/locks' },
  etcd: { hosts: 'http://localhost:2379' },
  zookeeper: { connectionString: 'localhost:2181' },
  sqlite: { filename: 'locks.db' },
  memory: {},
};

/**
 * Returns the name and guarantees of every row. No store is opened.
 *
 * @param load imports a store by its name
 */
export async function documentedStores(load) {
  const rows = [];
  for (const [name, options] of Object.entries(ROWS)) {
    const { [`${name}Store`]: factory } = await load(name);
    rows.push({ name, guarantees: factory(options).guarantees });
  }
  return rows;
}
