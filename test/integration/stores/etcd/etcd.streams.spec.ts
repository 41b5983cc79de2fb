import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, jest } from '@jest/globals';
import { Etcd3 } from 'etcd3';
import {
  etcdStore,
  type EtcdLockStore,
  type EtcdStoreOptions,
} from '../../../../lib/stores/coordination/etcd/index.js';
import { EtcdWatches } from '../../../../lib/stores/coordination/etcd/etcd-watches.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { EtcdServer } from '../../../../tools/servers/etcd-server.js';
import { request, take } from '../../../support/stores/requests.js';
import { freePort } from '../../../../tools/servers/ports.js';
import { ServerProcess } from '../../../../tools/servers/server-process.js';
import { until } from '../../../support/time.js';

const USER = { username: 'app', password: 'hunter2' };
const key = 'a key';

const ends = useCleanUps();

/** Each store represents a process. */
async function open(options: EtcdStoreOptions): Promise<EtcdLockStore & { readonly heard: string[] }> {
  const store = etcdStore({ pollInterval: '1h', commandTimeout: '10s', ...options });
  const heard: string[] = [];
  store.onWarning = (warning) => heard.push(warning);
  ends.push(() => store.close());
  await store.open();
  return Object.assign(store, { heard });
}

/** Starts a server on which `USER` has all permissions, and whose auth tokens last 3 s. */
async function startWithLogins(): Promise<{ server: EtcdServer; root: Etcd3 }> {
  const folder = mkdtempSync(join(tmpdir(), 'etcd-jwt-'));
  ends.push(() => rmSync(folder, { recursive: true }));
  const [priv, pub] = [join(folder, 'private.pem'), join(folder, 'public.pem')];
  execFileSync('openssl', ['genrsa', '-out', priv, '2048'], { stdio: 'ignore' });
  execFileSync('openssl', ['rsa', '-in', priv, '-pubout', '-out', pub], { stdio: 'ignore' });
  const token = `jwt,pub-key=${pub},priv-key=${priv},sign-method=RS256,ttl=3s`;
  const server = await EtcdServer.start({ args: ['--auth-token', token, '--bcrypt-cost', '4'] });
  ends.push(() => server.stop());
  const open = new Etcd3({ hosts: server.url });
  ends.push(() => open.close());
  const role = await open.role('locks').create();
  await role.grant({ permission: 'Readwrite', range: open.range({ prefix: 'lock/' }) });
  for (const [name, password, of] of [
    [USER.username, USER.password, 'locks'],
    ['root', 'correct-horse', 'root'],
  ] as const) {
    await open.user(name).create(password);
    await open.user(name).addRole(of);
  }
  await open.auth.authEnable();
  const root = new Etcd3({ hosts: server.url, auth: { username: 'root', password: 'correct-horse' } });
  ends.push(() => root.close());
  return { server, root };
}

/** Resolves only if a watch wakes the waiter, because the stores practically never poll. */
async function handOver(from: EtcdLockStore, to: EtcdLockStore): Promise<void> {
  const hold = await take(from, key, { ttl: 30_000 });
  let reads = 0;
  const onStatus = (): void => {
    if ((reads += 1) > 1) return;
    // With an outdated revision, the waiter reads again when its watch has started.
    jest.spyOn(EtcdWatches.prototype, 'add').mockImplementationOnce(function (this: EtcdWatches, name, seen, notify) {
      return this.add(name, seen - 1n, notify);
    });
  };
  const waiting = take(to, key, { wait: true, ttl: 30_000, onStatus });
  await until(() => reads > 1);
  expect(await hold.release()).toBe(true);
  expect(await (await waiting).release()).toBe(true);
}

it('wakes waiters after the auth token of the watch stream has expired', async () => {
  const { server } = await startWithLogins();
  const [a, b] = [await open({ hosts: server.url, auth: USER }), await open({ hosts: server.url, auth: USER })];
  // A permanent waiter keeps the stream open.
  const hold = await take(a, 'another key', { ttl: 60_000 });
  const controller = new AbortController();
  b.acquire(request('another key', { wait: true, ttl: 60_000, signal: controller.signal })).catch(() => undefined);
  await until(async () => (await a.inspect('another key'))?.waiters === 1);
  await handOver(a, b);
  // Lets the auth token expire.
  await sleep(4_500);
  await handOver(a, b);
  expect([...a.heard, ...b.heard]).toEqual([]);
  controller.abort(new Error('gone'));
  await hold.release();
}, 60_000);

it('keeps locks through a gRPC proxy', async () => {
  const server = await EtcdServer.start();
  ends.push(() => server.stop());
  const port = await freePort();
  const proxy = new ServerProcess('etcd', [
    ...['grpc-proxy', 'start', '--endpoints', `127.0.0.1:${server.port}`, '--listen-addr', `127.0.0.1:${port}`],
  ]);
  ends.push(() => proxy.kill());
  const store = await open({ hosts: `http://127.0.0.1:${port}`, connectTimeout: '10s' });
  const lost: unknown[] = [];
  // A new proxy sometimes drops its first reply, and replies a third of the ttl later. A stall must fit in as well.
  const hold = await take(store, key, { ttl: 9_000 });
  hold.onLost = (cause) => lost.push(cause);
  const target = hold.validUntil + 5_000;
  await until(() => hold.validUntil > target || lost.length > 0, 30_000);
  expect(lost).toEqual([]);
  expect(hold.validUntil).toBeGreaterThan(performance.now());
  expect(await hold.release()).toBe(true);
}, 60_000);
