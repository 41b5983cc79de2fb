import { bareEtcd, oursEtcd } from './etcd.mjs';
import { bareRedis } from './bare-redis.mjs';
import { bareSqlite, oursSqlite } from './sqlite.mjs';
import { bareMysqlRows, oursMysql } from './mysql.mjs';
import { ours, oursWithoutHandOff } from './ours.mjs';
import { barePostgresRows, oursPostgres } from './postgres.mjs';
import { bareQuorum, oursRedlock } from './redlock-quorum.mjs';
import { bareZookeeper, oursZookeeper } from './zookeeper.mjs';

/** Another library, which is there only when a benchmark wants it. */
const peer = (file) => async (context) => (await import(`./peers/${file}.mjs`)).default(context);

/** Factories of `{ withLock(key, body, options), close() }`. Only ours and redis-semaphore (`permits`) take options. */
export const contestants = {
  'bare pair': bareRedis,
  'ours (redis)': ours,
  'ours (redis, handOff.max: 0)': oursWithoutHandOff,
  'redis-semaphore': peer('redis-semaphore'),
  'redlock 4': peer('redlock-4'),
  murlock: peer('murlock'),
  '@verrou/core': peer('verrou'),
  'bare quorum': bareQuorum,
  'ours (redlock)': oursRedlock,
  'bare rows': bareSqlite,
  'ours (sqlite)': oursSqlite,
  'bare upsert and delete (postgres)': barePostgresRows,
  'ours (postgres)': oursPostgres,
  'bare upsert and delete (mysql)': bareMysqlRows,
  'ours (mysql)': oursMysql,
  'bare put and delete (etcd)': bareEtcd,
  'ours (etcd)': oursEtcd,
  'bare create, read and delete (zookeeper)': bareZookeeper,
  'ours (zookeeper)': oursZookeeper,
};
