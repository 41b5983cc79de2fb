import { hash, randomBytes } from 'node:crypto';
import { MongoClient } from 'mongodb';

/** The least that a lock collection can do, with journaled writes: one insert, one delete. It cannot wait or expire. */
export default async function ({ mongodbUrl }) {
  const client = await new MongoClient(mongodbUrl, { w: 1, journal: true, retryWrites: false }).connect();
  const locks = client.db().collection('bare_lock');
  return {
    async withLock(key, body) {
      const lock = { _id: hash('sha256', key, 'buffer'), owner: randomBytes(16).toString('hex') };
      await locks.insertOne(lock);
      try {
        return await body();
      } finally {
        await locks.deleteOne(lock);
      }
    },
    close: () => client.close(),
  };
}
