import { randomBytes } from 'node:crypto';
import { Etcd3 } from 'etcd3';

/**
 * The least that a lock in etcd can do, under a lease that is there already: a transaction that puts a key, and its
 * deletion. It cannot wait.
 */
export default async function ({ etcdUrl }) {
  const client = new Etcd3({ hosts: etcdUrl });
  const lease = client.lease(60);
  const id = await lease.grant();
  return {
    async withLock(key, body) {
      const name = Buffer.from(`bare/${key}`);
      const value = randomBytes(16);
      const { succeeded } = await client.kv.txn({
        compare: [{ key: name, target: 'Create', result: 'Equal', create_revision: '0' }],
        success: [{ request_put: { key: name, value, lease: id } }],
        failure: [],
      });
      if (!succeeded) throw new Error(`${key} is taken`);
      try {
        return await body();
      } finally {
        await client.kv.deleteRange({ key: name });
      }
    },
    async close() {
      await lease.revoke();
      client.close();
    },
  };
}
