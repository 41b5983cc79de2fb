/** All locks on one Redis server, ours first. */
export const REDIS_LOCKS = [
  'ours (redis)',
  'redis-semaphore',
  'redlock 4',
  'murlock',
  '@verrou/core',
];
