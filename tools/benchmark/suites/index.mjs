/**
 * In the order in which they run; the file of each has `title`, `run(context)` and `print(result)`, and `oneCaller` where single calls
 * are measured.
 */
export const benchmarks = [
  'path',
  'decorator',
  'redis',
  'redis-parallel',
  'redis-hot-key',
  'idempotency',
  'http',
  'hand-off',
  'takeover',
  'redis-failover',
  'redlock',
  'sqlite',
  'sqlite-hot-key',
  'postgres',
  'postgres-hot-key',
  'mysql',
  'etcd',
  'etcd-busy-key',
  'etcd-hot-key',
  'zookeeper',
  'zookeeper-hot-key',
  'holds',
  'scale',
  'leaks',
];

/** The servers that some of them need. */
export const serversOf = {
  path: ['redis', 'postgres'],
  redis: ['redis'],
  'redis-parallel': ['redis'],
  'redis-hot-key': ['redis'],
  idempotency: ['redis', 'postgres'],
  http: ['redis', 'postgres'],
  'hand-off': ['redis', 'postgres', 'mysql'],
  takeover: ['redis', 'redlock', 'postgres', 'mysql', 'etcd', 'zookeeper'],
  'redis-failover': ['redis'],
  redlock: ['redlock'],
  postgres: ['postgres'],
  'postgres-hot-key': ['postgres'],
  mysql: ['mysql'],
  etcd: ['etcd'],
  'etcd-busy-key': ['etcd'],
  'etcd-hot-key': ['etcd'],
  zookeeper: ['zookeeper'],
  'zookeeper-hot-key': ['zookeeper'],
  holds: ['redis'],
  scale: ['redis'],
  leaks: ['redis'],
};

/** Those that measure other libraries too, or with the help of some. */
export const withPeers = [
  'redis',
  'redis-parallel',
  'redis-hot-key',
  'idempotency',
  'sqlite',
  'sqlite-hot-key',
  'postgres',
  'http',
  'hand-off',
];
