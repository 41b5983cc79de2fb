import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { Etcd3 } from 'etcd3';
import { etcdStore } from 'nestjs-distributed-lock/etcd';
import { oursOn } from '../support/locks-app.mjs';
import { binary } from '../../../test/support/servers/binaries.mjs';

/** The least that a lock in etcd can do, under a lease that is there already: a transaction that puts a key, and its deletion. It cannot wait. */
export async function bareEtcd({ etcdUrl }) {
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

/** etcd3's own. It cannot wait: whoever comes second gets an error. */
export async function etcd3Lock({ etcdUrl }) {
  const client = new Etcd3({ hosts: etcdUrl });
  return {
    withLock: (key, body) => client.lock(`etcd3/${key}`).ttl(30).do(body),
    close: async () => client.close(),
  };
}

/** etcd's own client: one process for each lock, which is up and queues long before its turn comes. */
export async function etcdctlLock({ etcdUrl }) {
  const processes = new Set();
  const killAll = () => processes.forEach((running) => running.kill('SIGKILL'));
  // Also when the benchmark fails: whoever waits for a lock would wait for ever.
  process.once('exit', killAll);
  return {
    async withLock(key, body) {
      // Warming up means nothing to a program that is started again each time.
      if (key.startsWith('warm:')) return body();
      const running = spawn(binary('etcdctl'), ['--endpoints', etcdUrl, 'lock', `etcdctl/${key}`], {
        env: { ...process.env, ETCDCTL_API: '3' },
        stdio: ['ignore', 'pipe', 'ignore'],
      });
      processes.add(running);
      const ended = once(running, 'close').finally(() => processes.delete(running));
      try {
        // It says the name of its entry when it has the lock.
        await Promise.race([
          once(running.stdout, 'data'),
          ended.then(() => Promise.reject(new Error('etcdctl ended'))),
        ]);
        return await body();
      } finally {
        // It releases the lock, and ends after that.
        running.kill('SIGINT');
        await ended;
      }
    },
    close: async () => {
      killAll();
      process.off('exit', killAll);
    },
  };
}

export const oursEtcd = ({ etcdUrl }) => oursOn(etcdStore({ hosts: etcdUrl, prefix: 'bench' }));
