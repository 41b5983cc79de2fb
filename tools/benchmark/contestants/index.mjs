export const PEERS = {
  'redis-semaphore': { file: 'peers/redis-semaphore' },
  '@verrou/core': { file: 'peers/verrou' },
  'redlock 4': { file: 'peers/redlock-4' },
  murlock: { file: 'peers/murlock' },
};

export const NODE_IDEMPOTENCY = { file: 'peers/node-idempotency' };
export const OURS_IDEMPOTENCY = { file: 'ours-idempotency' };

/** Describes the least that a lock can do on `store`. */
export const bare = (store) => ({ file: `bare/${store}` });

/** Describes this library on `store`. For `settings`, see `nestModule()` in ours.mjs. */
export const ours = (store, settings) => ({ file: 'ours', store, ...settings });

/**
 * Connects a contestant, and loads the code of no other.
 *
 * @returns `close()`, and those of these methods that its suites call:
 *   - `withLock(key, body, options)`, for some with a list of keys. Only ours and redis-semaphore take options, such as
 *     `permits` and `wait`, and have `isTimeout(error)`.
 *   - `runOnce(key, payload, body)`, which resolves to the result of the first call
 *   - `runJob(key, options, body)`, as in `LockService`
 */
export async function openContestant(contestant, context) {
  const { default: open } = await import(`./${contestant.file}.mjs`);
  return open(context, contestant);
}

/** Connects a contestant through each network, so that one warm-up of its process serves them all. */
export async function openOnEachNetwork(contestant, context) {
  const connections = [];
  for (const { urls } of context.networks) connections.push(await openContestant(contestant, { ...context, ...urls }));
  return connections;
}

export const closeAll = (connections) => Promise.all(connections.map((connection) => connection.close()));
