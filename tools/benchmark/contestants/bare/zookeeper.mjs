import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import zookeeper from 'node-zookeeper-client';
import { zookeeperAddress } from '../connections.mjs';

const EPHEMERAL_SEQUENTIAL = 3;
const PERSISTENT = 0;

/** A plain lock on a new key: create its queue and an entry, read the queue, delete the entry. It cannot wait. */
export default async function (context) {
  const client = zookeeper.createClient(zookeeperAddress(context));
  client.connect();
  await once(client, 'connected');
  const call = (method, ...args) =>
    new Promise((resolve, reject) => {
      client[method](...args, (error, result) => (error ? reject(error) : resolve(result)));
    });
  const make = (path) =>
    call('create', path, Buffer.alloc(0), undefined, PERSISTENT).catch((error) => {
      if (error.getCode() !== zookeeper.Exception.NODE_EXISTS) throw error;
    });
  await make('/bare');
  return {
    async withLock(key, body) {
      const parent = `/bare/${hash('sha256', key, 'base64url')}`;
      await make(parent);
      const name = `${parent}/${randomBytes(16).toString('hex')}-`;
      const path = await call('create', name, Buffer.from(key), undefined, EPHEMERAL_SEQUENTIAL);
      const children = await call('getChildren', parent, undefined);
      if (children.length > 1) throw new Error(`${key} is taken`);
      try {
        return await body();
      } finally {
        await call('remove', path, -1);
      }
    },
    close: async () => client.close(),
  };
}
