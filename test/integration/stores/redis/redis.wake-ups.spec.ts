import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockStore } from '../../../../lib/core/contract/index.js';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../../lib/stores/redis/store/index.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import {
  clientFamilies,
  clientFamily,
  type ClientFamily,
  type TestClient,
} from '../../../support/stores/redis/redis-clients.js';
import { NEVER, request, take } from '../../../support/stores/requests.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { until } from '../../../support/time.js';

const servers: RedisServer[] = [];
const admins: TestClient[] = [];

beforeAll(async () => {
  servers.push(...(await Promise.all([0, 1, 2].map(() => RedisServer.start()))));
  admins.push(...(await Promise.all(servers.map(({ url }) => clientFamily('ioredis6').connect({ url })))));
});
const cleanUps = useCleanUps();
afterAll(async () => {
  admins.forEach((admin) => admin.close());
  await Promise.all(servers.map((server) => server.stop()));
});

const tell = (...command: string[]): Promise<unknown> => Promise.all(admins.map((admin) => admin.send(...command)));
const RULES = ['on', '>secret', '~*', '&*', '+@all'];

async function connect(family: ClientFamily, url: string): Promise<TestClient> {
  const user = await family.connect({ url, username: 'app', password: 'secret' });
  cleanUps.push(() => user.close());
  return user;
}

interface Process {
  readonly store: LockStore;
  readonly warnings: string[];
}

async function processOf(store: LockStore): Promise<Process> {
  const warnings: string[] = [];
  store.onWarning = (warning) => warnings.push(warning);
  cleanUps.push(() => store.close());
  await store.open();
  return { store, warnings };
}

type Make = (family: ClientFamily, urls?: readonly string[], pollInterval?: number) => Promise<Process>;

const stores: Record<string, Make> = {
  redis: async (family, [url] = servers.map(({ url }) => url), pollInterval = NEVER) =>
    processOf(redisStore({ client: (await connect(family, url!)).client, pollInterval, commandTimeout: 2_000 })),
  redlock: async (family, urls = servers.map(({ url }) => url), pollInterval = NEVER) => {
    const users = await Promise.all(urls.map((url) => connect(family, url)));
    return processOf(redlockStore({ clients: users.map(({ client }) => client), pollInterval, nodeTimeout: 2_000 }));
  },
};

let keys = 0;

/** Passes a key from one process to another. Without polls, this ends only if the waiter is woken. */
async function handOver(from: Process, to: Process): Promise<void> {
  const key = `key:${(keys += 1)}`;
  const hold = await take(from.store, key, { ttl: NEVER });
  const asked = request(key, { wait: true });
  const waiting = to.store.acquire(asked);
  await until(() => asked.statuses.length > 0);
  // A process also checks the key when it subscribes, which must not pass for a wake-up.
  await until(async () => {
    const channels = (await admins[0]!.send('PUBSUB', 'CHANNELS')) as string[];
    return (
      channels.some((name) => name.endsWith(key)) || channels.filter((name) => /:wake:\w{32}$/.test(name)).length === 2
    );
  });
  await hold.release();
  const result = await waiting;
  if (result.acquired) await result.hold.release();
}

/** Waits until `to` has reported that notifications arrive again, and proves it. */
async function untilRecovered(from: Process, to: Process): Promise<void> {
  // Redlock subscribes only while a caller waits.
  const key = `key:${(keys += 1)}`;
  await take(from.store, key, { ttl: NEVER });
  to.store.acquire(request(key, { wait: true })).catch(() => undefined);
  const count = (text: string): number => to.warnings.filter((warning) => warning.includes(text)).length;
  await until(() => count('notifications arrive again') === count('Notifications do not arrive'));
  await handOver(from, to);
}

const cases = Object.entries(stores).flatMap(([name, make]) =>
  clientFamilies.map((family) => [`${name} with ${family.name}`, make, family] as const),
);

describe.each(cases)('%s', (_, make, family) => {
  async function pair(): Promise<[Process, Process]> {
    await tell('ACL', 'SETUSER', 'app', 'reset', ...RULES);
    const processes = await Promise.all([make(family), make(family)]);
    await handOver(...processes);
    return processes;
  }

  it('wakes waiters again after the pub/sub connections were killed', async () => {
    const [one, other] = await pair();
    await tell('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await handOver(one, other);
    expect([...one.warnings, ...other.warnings]).toEqual([]);
  });

  it('warns when SUBSCRIBE is denied, and wakes waiters again once it is allowed', async () => {
    const [one, other] = await pair();
    await tell('ACL', 'SETUSER', 'app', '-subscribe');
    await tell('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await until(() => other.warnings.length > 0);
    expect(other.warnings[0]).toMatch(/^redis at 127\.0\.0\.1:\d+: .*NOPERM.*Notifications do not arrive/);
    await tell('ACL', 'SETUSER', 'app', '+subscribe');
    await untilRecovered(one, other);
  });

  it('wakes again after its password was refused for a while', async () => {
    const [one, other] = await pair();
    await tell('ACL', 'SETUSER', 'app', 'resetpass', '>another');
    await tell('CLIENT', 'KILL', 'TYPE', 'pubsub');
    await until(() => other.warnings.length > 0);
    expect(other.warnings[0]).toContain('WRONGPASS');
    expect(other.warnings.join()).not.toMatch(/secret|another/);
    await tell('ACL', 'SETUSER', 'app', '>secret');
    await untilRecovered(one, other);
  });

  const silent = async (): Promise<void> => {
    await tell('ACL', 'SETUSER', 'app', 'reset', ...RULES);
    const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
    cleanUps.push(() => Promise.all(proxies.map((proxy) => proxy.stop())));
    const one = await make(family);
    const other = await make(
      family,
      proxies.map(({ port }) => `redis://127.0.0.1:${port}`),
      500,
    );
    proxies.forEach((proxy) => proxy.mute((reply) => reply.includes('$7\r\nmessage\r\n')));
    // The connection is probed only while a caller waits.
    await until(async () => {
      await handOver(one, other);
      return other.warnings.some((warning) => warning.includes('arrive again'));
    });
    // The proxy also drops a confirmation that shares a packet with a message.
    expect(other.warnings[0]).toMatch(/(test message|SUBSCRIBE) got no reply within/);
  };
  // The behaviour is the same for all versions of a library.
  if (family.name.endsWith('6')) it('detects that messages do not arrive, and reconnects', silent);
});
