/** All locks on one Redis server, ours first. */
export const REDIS_LOCKS = [
  'ours (redis)',
  'redis-semaphore',
  'redlock 4',
  'redlock 5 beta',
  '@sesamecare-oss/redlock',
  'redlock-universal',
  '@redis-kit/lock',
  'murlock',
  '@verrou/core',
];
