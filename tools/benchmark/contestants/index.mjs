import { bareEtcd, etcd3Lock, etcdctlLock, oursEtcd } from './etcd.mjs';
import { bareRedis, fencedRedis, oneMessage, scriptsOfOurs } from './bare-redis.mjs';
import { bareSqlite } from './bare-sqlite.mjs';
import { bareMysqlRows, bareNamed, oursMysql } from './mysql.mjs';
import { oursSqlite } from './ours-sqlite.mjs';
import { ours, oursWithoutHandOff } from './ours.mjs';
import { polledPostgres, polledRedis } from './polled.mjs';
import { bareAdvisory, barePostgresRows, oursPostgres } from './postgres.mjs';
import { bareQuorum, oursRedlock, redlockOfThree } from './redlock-quorum.mjs';
import { bareZookeeper, oursZookeeper } from './zookeeper.mjs';

/** Another library, which is there only when a benchmark wants it. */
const peer = (file) => async (context) => (await import(`./peers/${file}.mjs`)).default(context);

/** Each makes `{ withLock(key, body), close() }`. */
export const contestants = {
  'bare pair': bareRedis,
  'bare pair with a token': fencedRedis,
  'the scripts of ours alone': scriptsOfOurs,
  'one message through Redis': oneMessage,
  ours,
  'ours, handOff.max: 0': oursWithoutHandOff,
  'redis-semaphore': peer('redis-semaphore'),
  'redlock 4': peer('redlock-4'),
  'redlock 5 beta': peer('redlock-5'),
  '@sesamecare-oss/redlock': peer('sesamecare-redlock'),
  'redlock-universal': peer('redlock-universal'),
  '@redis-kit/lock': peer('redis-kit'),
  murlock: peer('murlock'),
  '@verrou/core': peer('verrou'),
  'effect-distributed-lock': peer('effect'),
  'key polled with backoff': polledRedis,
  'bare quorum': bareQuorum,
  'ours (redlock)': oursRedlock,
  'redlock, three nodes': redlockOfThree,
  'bare rows': bareSqlite,
  'ours (sqlite)': oursSqlite,
  'proper-lockfile': peer('proper-lockfile'),
  'bare upsert and delete (postgres)': barePostgresRows,
  'ours (postgres table)': oursPostgres('table'),
  'table polled with backoff': polledPostgres,
  'bare advisory pair (postgres)': bareAdvisory,
  'ours (postgres advisory)': oursPostgres('advisory'),
  'advisory-lock': peer('advisory-lock'),
  'ours (postgres row)': oursPostgres('row'),
  'bare upsert and delete (mysql)': bareMysqlRows,
  'ours (mysql table)': oursMysql('table'),
  'bare named pair (mysql)': bareNamed,
  'ours (mysql named)': oursMysql('named'),
  'ours (mysql row)': oursMysql('row'),
  'bare put and delete (etcd)': bareEtcd,
  'ours (etcd)': oursEtcd,
  'Lock of etcd3': etcd3Lock,
  'etcdctl lock': etcdctlLock,
  'bare create, read and delete (zookeeper)': bareZookeeper,
  'ours (zookeeper)': oursZookeeper,
};
