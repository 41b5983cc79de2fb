import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it } from '@jest/globals';
import { Etcd3 } from 'etcd3';
import { etcdStore } from '../../../../lib/stores/coordination/etcd/index.js';
import { EtcdServer } from '../../../../tools/servers/etcd-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { take } from '../../../support/stores/requests.js';
import { TestEngine } from '../../../support/test-engine.js';
import { elapse, until } from '../../../support/time.js';

const TOKEN_SECONDS = 5;
const auth = { username: 'root', password: 'secret' };
const cleanUps = useCleanUps();

function jwt(): string[] {
  const folder = mkdtempSync(join(tmpdir(), 'etcd-jwt-'));
  cleanUps.push(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'key.pem');
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  writeFileSync(file, privateKey.export({ type: 'pkcs1', format: 'pem' }));
  return ['--auth-token', `jwt,priv-key=${file},sign-method=RS256,ttl=${TOKEN_SECONDS}s`];
}

const simple = (): string[] => ['--auth-token-ttl', String(TOKEN_SECONDS)];

/** etcd checks the expiry of a token in whole seconds. */
const tokenExpiry = () => elapse((TOKEN_SECONDS + 2) * 1_000);

async function start(tokens: () => string[]) {
  const server = await EtcdServer.start({ args: ['--bcrypt-cost', '4', ...tokens()] });
  const proxy = await TcpProxy.start(server.port);
  const client = new Etcd3({ hosts: server.url });
  cleanUps.push(
    () => server.stop(),
    () => proxy.stop(),
    () => client.close(),
  );
  await (await client.user(auth.username).create(auth.password)).addRole('root');
  await client.auth.authEnable();
  const open = async () => {
    const store = etcdStore({
      hosts: `http://127.0.0.1:${proxy.port}`,
      auth,
      pollInterval: '1h',
      commandTimeout: '4s',
    });
    cleanUps.push(() => store.close());
    await store.open();
    return store;
  };
  return { server, proxy, open };
}

async function metricAt({ url }: EtcdServer, name: string): Promise<number> {
  const lines = (await (await fetch(`${url}/metrics`)).text()).split('\n');
  return Number(
    lines
      .find((line) => line.startsWith(name))
      ?.split(' ')
      .at(-1),
  );
}

const loginsAt = (server: EtcdServer) => metricAt(server, 'grpc_server_started_total{grpc_method="Authenticate"');

const inspectMany = (store: ReturnType<typeof etcdStore>) =>
  Promise.all(Array.from({ length: 60 }, (_, index) => store.inspect(`key:${index}`)));

describe.each([
  ['a JWT', jwt],
  ['a simple token', simple],
])('when %s expires', (_, tokens) => {
  it('concurrent calls share one login', async () => {
    const { server, open } = await start(tokens);
    const store = await open();
    await tokenExpiry();
    const before = await loginsAt(server);
    await inspectMany(store);
    expect(await loginsAt(server)).toBe(before + 1);
  });

  it('the store recovers although its connections have gone silent', async () => {
    const { proxy, open } = await start(tokens);
    const engine = new TestEngine(await open());
    cleanUps.push(() => engine.close());
    proxy.halfOpen();
    await tokenExpiry();
    expect(await (await engine.acquire('key', { wait: 30_000 })).release()).toBe(true);
  });

  it('a lock is kept, and its release wakes a waiter', async () => {
    const { open } = await start(tokens);
    const [store, waiter] = [await open(), new TestEngine(await open())];
    cleanUps.push(() => waiter.close());
    const hold = await take(store, 'key', { ttl: 6_000 });
    // Opens the watch stream with the first token.
    await (await waiter.acquire('other', { ttl: 60_000 })).release();
    await tokenExpiry();
    const waiting = waiter.acquire('key', { ttl: 60_000, wait: 15_000 });
    await until(async () => (await store.inspect('key'))?.waiters === 1);
    expect(await hold.release()).toBe(true);
    expect(await (await waiting).release()).toBe(true);
  });
});

it('concurrent calls share one login after a change of the users has invalidated a JWT', async () => {
  const { server, open } = await start(jwt);
  const store = await open();
  const admin = new Etcd3({ hosts: server.url, auth });
  cleanUps.push(() => admin.close());
  await admin.user('other').create('password');
  const before = await loginsAt(server);
  await inspectMany(store);
  expect(await loginsAt(server)).toBe(before + 1);
});

it('a login that takes longer than commandTimeout is awaited, not repeated', async () => {
  const { server, proxy } = await start(() => []);
  proxy.roundTrip = 1_000;
  const store = etcdStore({
    hosts: `http://127.0.0.1:${proxy.port}`,
    auth,
    commandTimeout: 200,
    connectTimeout: '30s',
  });
  cleanUps.push(() => store.close());
  await store.open();
  expect(await loginsAt(server)).toBe(1);
});

it('after a restart of etcd, the watch stream logs in by itself', async () => {
  const { server, open } = await start(() => []);
  const store = await open();
  await take(store, 'key', { ttl: 60_000 });
  await until(async () => (await metricAt(server, 'etcd_debugging_mvcc_watcher_total')) === 2);
  await server.restart();
  // The next keep-alive, which would log in too, is due after 10 s.
  await until(async () => (await metricAt(server, 'etcd_debugging_mvcc_watcher_total')) === 2, 6_000);
});
