// Starts a server for the importing spec, and cleans up after each of its tests.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach } from '@jest/globals';
import { createClient, type Client } from 'node-zookeeper-client';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import {
  zookeeperStore,
  type ZookeeperLockStore,
  type ZookeeperStoreOptions,
} from '../../../../lib/stores/coordination/zookeeper/index.js';
import { kill, patch } from '../../../../lib/stores/coordination/zookeeper/node-zookeeper-client-internals.js';
import { keyNode } from '../../../../lib/stores/coordination/zookeeper/zookeeper-names.js';
import { request } from '../../../support/stores/requests.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { connectedClient, ZookeeperBackend } from '../../../support/stores/zookeeper-backend.js';
import { TICK_TIME } from '../../../../tools/servers/zookeeper-server.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';

export const backend = await ZookeeperBackend.start({
  config: ['enforceQuota=true'],
});
export const operator = await connectedClient(backend.directUrl);
afterAll(async () => {
  operator.close();
  await backend.stop();
});

export const cleanUps: (() => unknown)[] = [];
afterEach(async () => {
  backend.proxy.heal();
  for (const cleanUp of cleanUps.splice(0).reverse()) await cleanUp();
});

export const SESSION = 12 * TICK_TIME;
/** For tests that wait for an expiry or a timeout. Both outlast a stall of two seconds. */
export const SHORT = { sessionTimeout: 8 * TICK_TIME, commandTimeout: 3_000 };
let roots = 0;
export const newRoot = (): string => `/test-${process.pid}-${(roots += 1)}`;
let keys = 0;
export const newKey = (): string => `key:${(keys += 1)}`;

export function made(options: Partial<ZookeeperStoreOptions> = {}): ZookeeperLockStore {
  const source = options.client ? {} : { connectionString: backend.directUrl, sessionTimeout: SESSION };
  const store = zookeeperStore({
    ...source,
    tickTime: TICK_TIME,
    commandTimeout: '10s',
    // Only a watch can wake a waiter.
    pollInterval: '1h',
    ...options,
  });
  cleanUps.push(() => store.close());
  return store;
}

export async function open(options: Partial<ZookeeperStoreOptions> = {}): Promise<ZookeeperLockStore> {
  const store = made(options);
  await store.open();
  return store;
}

export async function engine(
  options: Partial<ZookeeperStoreOptions> = {},
): Promise<TestEngine & { store: ZookeeperLockStore }> {
  const started = new TestEngine(made(options));
  cleanUps.push(() => started.close());
  await started.engine.open();
  return started as TestEngine & { store: ZookeeperLockStore };
}

export async function client(options: object = {}): Promise<Client> {
  const connected = await connectedClient(backend.directUrl, options);
  cleanUps.push(() => connected.close());
  return connected;
}

export const children = (path: string): Promise<string[]> =>
  new Promise((resolve) => operator.getChildren(path, undefined, (error, names) => resolve(error ? [] : names)));

export const remove = (path: string): Promise<void> =>
  new Promise((resolve, reject) => operator.remove(path, -1, (error) => (error ? reject(error) : resolve())));

export const create = (path: string, data?: string): Promise<void> =>
  new Promise((resolve, reject) =>
    operator.create(path, data === undefined ? undefined : Buffer.from(data), undefined, undefined, (error) =>
      error ? reject(error) : resolve(),
    ),
  );

export const entries = (root: string, key: string): Promise<string[]> => children(`${root}/${keyNode(key)}`);

export async function queue(store: LockStore, root: string, key: string) {
  const controller = new AbortController();
  const asked = request(key, { wait: true, signal: controller.signal });
  const before = (await entries(root, key)).length;
  const result = store.acquire(asked);
  result.catch(() => undefined);
  await until(async () => (await entries(root, key)).length > before && asked.statuses.length > 0);
  return { asked, result, abort: () => controller.abort(new Error('nobody waits')) };
}

/** Ends a client's session on the server, without the client's knowledge. */
export async function endSession(of: Client): Promise<void> {
  let over = false;
  // A request at that moment gets error code -12, which the library does not know and which would end this process.
  patch(of as never);
  of.once('expired', () => (over = true));
  const options = { sessionId: of.getSessionId(), sessionPassword: (of as unknown as Secret).getSessionPassword() };
  // The two take the session from one another.
  while (!over) {
    const other = createClient(backend.directUrl, { ...options, sessionTimeout: 10_000, spinDelay: 1 });
    other.once('connected', () => other.close());
    other.connect();
    await sleep(200);
    kill(other as never);
  }
}

interface Secret {
  getSessionPassword(): Buffer;
}

export async function proxy(): Promise<TcpProxy> {
  const [host, port] = backend.directUrl.split(':');
  const started = await TcpProxy.start(Number(port), host);
  cleanUps.push(() => started.stop());
  return started;
}

export function bound(started: TestEngine & { store: ZookeeperLockStore }) {
  const { store } = started;
  return { store, acquire: started.acquire.bind(started) };
}
