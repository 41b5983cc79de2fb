// Starts a server for the importing spec, and cleans up after each of its tests.
import { once } from 'node:events';
import { createServer, type AddressInfo, type Server } from 'node:net';
import { afterAll, afterEach, beforeEach } from '@jest/globals';
import { Etcd3, type IKeyValue } from 'etcd3';
import { EtcdDialect } from '../../../../lib/stores/coordination/etcd/etcd-dialect.js';
import { readEtcdOptions } from '../../../../lib/stores/coordination/etcd/etcd-options.js';
import {
  etcdStore,
  type EtcdLockStore,
  type EtcdStoreOptions,
} from '../../../../lib/stores/coordination/etcd/index.js';
import { QueueStore } from '../../../../lib/stores/coordination/queue-store.js';
import { EtcdBackend } from '../../../support/stores/etcd-backend.js';
import { request } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';

export const backend = await EtcdBackend.start();
export const admin = new Etcd3({ hosts: backend.directUrl });
export const ends: (() => unknown)[] = [];
let count = 0;
export let prefix: string;
export const key = 'a key';
/** For tests that wait for a keep-alive or an expiry. It outlasts a stall of two seconds. */
export const SHORT_TTL = 4_000;
/** For tests that wait for a request to time out. */
export const SHORT_TIMEOUT = { commandTimeout: '3s' } as const;

beforeEach(() => {
  prefix = `test/${process.pid}-${(count += 1)}`;
});
afterEach(async () => {
  backend.proxy.heal();
  for (const end of ends.splice(0).reverse()) await end();
});
afterAll(async () => {
  admin.close();
  await backend.stop();
});

/** Opens a store, which stands for a process. It practically never polls, so only a watch can wake its waiters. */
export async function open(options: Partial<EtcdStoreOptions> = {}): Promise<EtcdLockStore> {
  const source = options.client ? {} : { hosts: backend.url };
  const store = etcdStore({ ...source, prefix, pollInterval: '1h', commandTimeout: '10s', ...options });
  ends.push(() => store.close());
  await store.open();
  return store;
}

/** Opens a store, and also returns its dialect, through which a test can reach the sessions. */
export async function openWithDialect(options: Partial<EtcdStoreOptions> = {}) {
  const settings = readEtcdOptions({ hosts: backend.url, prefix, ...options });
  const dialect = new EtcdDialect(settings);
  const store = new QueueStore(dialect, settings);
  ends.push(() => store.close());
  await store.open();
  return { store, dialect };
}

/** Returns the keys in etcd, in creation order. */
export async function entries(): Promise<IKeyValue[]> {
  const { kvs } = await admin.getAll().prefix(`${prefix}/`).sort('Create', 'Ascend').exec();
  return kvs.filter((kv) => !String(kv.key).includes('/sessions/'));
}

export async function leases(): Promise<number> {
  return (await admin.leaseClient.leaseLeases()).leases.length;
}

/** A waiting acquisition that is in the queue when this resolves. */
export async function queue(store: EtcdLockStore, changes: Parameters<typeof request>[1] = {}) {
  const controller = new AbortController();
  const asked = request(key, { wait: true, signal: controller.signal, ...changes });
  const waiting = store.acquire(asked);
  waiting.catch(() => undefined);
  await until(async () => (await entries()).some((kv) => String(kv.value).includes(asked.owner)));
  await until(() => asked.statuses.length > 0);
  return { asked, waiting, abort: () => controller.abort(new Error('gone')) };
}

export async function granted(waiting: ReturnType<EtcdLockStore['acquire']>) {
  const result = await waiting;
  if (!result.acquired) throw new Error('it was refused');
  return result.hold;
}

export async function untilKeptAlive(hold: { readonly validUntil: number }): Promise<void> {
  const before = hold.validUntil;
  await until(() => hold.validUntil > before);
}

export async function listening(server: Server): Promise<number> {
  server.on('connection', (socket) => ends.push(() => socket.destroy()));
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  ends.push(() => server.close());
  return (server.address() as AddressInfo).port;
}

export async function portOfNobody(): Promise<number> {
  const server = createServer();
  const port = await listening(server);
  server.close();
  await once(server, 'close');
  return port;
}

export function portOf({ directUrl }: EtcdBackend): number {
  return Number(new URL(directUrl).port);
}

export function ownClient(): Etcd3 {
  const client = new Etcd3({ hosts: backend.directUrl });
  ends.push(() => client.close());
  return client;
}
