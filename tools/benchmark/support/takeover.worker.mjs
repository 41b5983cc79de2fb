// Holds a key until it is killed.
import { contestants } from '../contestants/index.mjs';

process.once('disconnect', () => process.exit());
process.once('message', async ({ name, key, ttl, context }) => {
  const { locks } = await contestants[name](context);
  await locks.withLock(key, { ttl }, () => new Promise(() => process.send('held')));
});
