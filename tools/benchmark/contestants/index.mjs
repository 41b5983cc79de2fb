export const PEERS = {
  'redis-semaphore': { file: 'peers/redis-semaphore' },
  '@verrou/core': { file: 'peers/verrou' },
  'redlock 4': { file: 'peers/redlock-4' },
  murlock: { file: 'peers/murlock' },
};

/** Describes the least that a lock can do on `store`. */
export const bare = (store) => ({ file: `bare/${store}` });

/** Describes this library on `store`. For `settings`, see `lockModule()` in ours.mjs. */
export const ours = (store, settings) => ({ file: 'ours', store, ...settings });

/**
 * Connects a contestant, and loads the code of no other.
 *
 * @returns `{ withLock(key, body, options), close() }`. Only ours and redis-semaphore take options (`permits` and
 *   `wait`), and have `isTimeout(error)`.
 */
export async function openContestant(contestant, context) {
  const { default: open } = await import(`./${contestant.file}.mjs`);
  return open(context, contestant);
}
