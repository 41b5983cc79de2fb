import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { table } from '../../shared/table.mjs';
import { contestants } from '../contestants/index.mjs';
import { figure } from '../support/figure.mjs';
import { ms } from '../support/format.mjs';

export const title = 'A holder is killed: how long until the next one has the lock';

const TTL = 2_000;
const STORES = [
  'ours',
  'ours (redlock)',
  'ours (postgres table)',
  'ours (postgres row)',
  'ours (postgres advisory)',
  'ours (mysql table)',
  'ours (mysql row)',
  'ours (mysql named)',
  'ours (sqlite)',
  'ours (etcd)',
  'ours (zookeeper)',
];

const worker = fileURLToPath(new URL('../support/takeover.worker.mjs', import.meta.url));

export async function run(context) {
  const rounds = context.quick ? 1 : 5;
  const results = {};
  for (const name of STORES) {
    const { locks, close } = await contestants[name](context);
    // All rounds at once, each with a key and a process of its own: they mostly wait.
    const taken = await Promise.all(
      Array.from({ length: rounds }, (_, round) => killHolder(name, `takeover:${round}`, locks, context)),
    );
    await close();
    results[name] = figure(taken, 'ms');
  }
  return { ttl: TTL, results };
}

async function killHolder(name, key, locks, context) {
  const holder = fork(worker, { stdio: ['ignore', 2, 2, 'ipc'] });
  const held = once(holder, 'message');
  holder.send({ name, key, ttl: TTL, context });
  await held;
  const next = locks.acquire(key, { ttl: TTL });
  // It has queued by then.
  await new Promise((resolve) => setTimeout(resolve, 300));
  const killed = performance.now();
  holder.kill('SIGKILL');
  const lock = await next;
  const taken = performance.now() - killed;
  await lock.release();
  return taken;
}

export function print({ ttl, results }) {
  const rows = Object.entries(results).map(([name, { median, low, high }]) => [name, ms(median), ms(low), ms(high)]);
  return `${table(['', 'median', 'from', 'to'], rows)}

The ttl is ${ttl} ms. etcd and ZooKeeper end a session, which a client that dies does not close, after a time of their own.`;
}
