import { createServer } from 'node:net';
import { describe, expect, it } from '@jest/globals';
import { Etcd3 } from 'etcd3';
import { createLockService } from '../../../../lib/index.js';
import { etcdStore } from '../../../../lib/stores/coordination/etcd/index.js';
import { failureOf } from '../../../support/failure.js';
import { silent } from '../../../support/fakes/silent-logger.js';
import { EtcdServer } from '../../../../tools/servers/etcd-server.js';
import { inProduction } from '../../../support/stores/in-production.js';
import { request, take } from '../../../support/stores/requests.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { TestEngine } from '../../../support/test-engine.js';
import { until } from '../../../support/time.js';
import {
  backend,
  ends,
  prefix,
  key,
  SHORT_TTL,
  open,
  entries,
  granted,
  untilKeptAlive,
  listening,
  portOfNobody,
  portOf,
  ownClient,
} from './etcd-fixture.js';

describe('a supplied client', () => {
  it('is not closed by the store', async () => {
    const client = ownClient();
    const store = await open({ client });
    const hold = await take(store, key);
    const waiting = store.acquire(request(key, { wait: true }));
    await until(async () => (await store.inspect(key))?.waiters === 1);
    await hold.release();
    await granted(waiting);
    await store.close();
    await client.put(`${prefix}/afterwards`).value('works').exec();
    expect(await client.get(`${prefix}/afterwards`).string()).toBe('works');
    await client.delete().key(`${prefix}/afterwards`).exec();
  });

  it('causes an outage instead of contention if it alters replies, and the key is released', async () => {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    let change = (reply: object): object => reply;
    const txn = client.kv.txn.bind(client.kv);
    client.kv.txn = (async (...args: Parameters<typeof txn>) => change(await txn(...args))) as typeof txn;
    const locks = new TestEngine(etcdStore({ client, prefix, pollInterval: '1h', commandTimeout: '10s' }));
    ends.push(() => locks.close());
    const other = await open();
    await (await locks.acquire(key)).release();
    for (const changed of [{ succeeded: undefined }, { succeeded: 'true' }, { responses: undefined }, { header: {} }]) {
      change = (reply) => ({ ...reply, ...changed });
      await expect(locks.acquire(key, { wait: 0 })).rejects.toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        detail: expect.stringContaining('unexpected reply'),
      });
      change = (reply) => reply;
      await until(async () => (await other.inspect(key)) === undefined);
      const hold = await take(other, key);
      expect(await hold.release()).toBe(true);
    }
  });

  it('causes no grant, loss or release if it omits range or delete results', async () => {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    let changed = false;
    const txn = client.kv.txn.bind(client.kv);
    client.kv.txn = (async (...args: Parameters<typeof txn>) => {
      const reply = await txn(...args);
      const confirmsSession = args[0].success?.every((each) => String(each.request_range?.key).includes('/sessions/'));
      return changed && !confirmsSession ? { ...reply, responses: reply.responses.map(() => ({})) } : reply;
    }) as typeof txn;
    const deleteRange = client.kv.deleteRange.bind(client.kv);
    client.kv.deleteRange = (async (...args: Parameters<typeof deleteRange>) => {
      const reply = await deleteRange(...args);
      return changed ? { ...reply, deleted: undefined } : reply;
    }) as never;
    const store = await open({ client });
    const outage = { code: 'LOCK_STORE', message: expect.stringContaining('unexpected reply') };
    const hold = await take(store, key, { ttl: SHORT_TTL });
    const lost: unknown[] = [];
    hold.onLost = (cause) => lost.push(cause);
    changed = true;
    const waiter = request(key, { wait: true });
    await expect(store.acquire(waiter)).rejects.toMatchObject(outage);
    await expect(store.inspect(key)).rejects.toMatchObject(outage);
    // Each keep-alive also checks the entries of the session.
    await untilKeptAlive(hold);
    await untilKeptAlive(hold);
    expect(lost).toEqual([]);
    await expect(hold.release()).rejects.toMatchObject(outage);
    changed = false;
    await store.abandon(key, waiter.owner);
    expect(await entries()).toEqual([]);
  });

  it('gets a deadline per attempt, so that a silent member uses only part of the timeout', async () => {
    const silent = await TcpProxy.start(portOf(backend));
    ends.push(() => silent.stop());
    silent.blackHole();
    const client = new Etcd3({ hosts: [`http://127.0.0.1:${silent.port}`, backend.directUrl] });
    ends.push(() => client.close());
    const store = await open({ client, commandTimeout: '4s' });
    expect(await (await take(store, key)).release()).toBe(true);
    expect(silent.accepted).toBeGreaterThan(0);
  }, 40_000);
});

it('an idle connection is closed before a NAT gateway would forget it', async () => {
  const proxy = await TcpProxy.start(portOf(backend));
  ends.push(() => proxy.stop());
  const store = await open({ hosts: `http://127.0.0.1:${proxy.port}` });
  expect(proxy.connections).toBe(1);
  await until(() => proxy.connections === 0, 75_000);
  expect(await (await take(store, key)).release()).toBe(true);
}, 90_000);

describe('open()', () => {
  const opened = (hosts: string | string[]) => failureOf(open({ hosts, connectTimeout: '1500ms' }));

  it('reports an unreachable server with the reason', async () => {
    const free = await portOfNobody();
    for (const hosts of [`http://127.0.0.1:${free}`, [`http://127.0.0.1:${free}`, `http://localhost:${free}`]]) {
      const error = await opened(hosts);
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true });
      expect(error.message).toMatch(
        /^etcd at http:\/\/127\.0\.0\.1:\d+.* cannot be reached within 1500 ms: .*ECONNREFUSED/,
      );
      expect(error.cause).toMatchObject({ message: expect.stringContaining('ECONNREFUSED') });
    }
  });

  function clientOf(version: string): Etcd3 {
    const client = new Etcd3({ hosts: backend.directUrl });
    ends.push(() => client.close());
    return Object.defineProperty(client, 'maintenance', { value: { status: async () => ({ version }) } });
  }

  it.each(['3.2.21', '3.3.15'])('refuses etcd %s', async (version) => {
    await expect(open({ client: clientOf(version) })).rejects.toMatchObject({
      retryable: false,
      message: expect.stringContaining(
        `has version ${version}, which is too old for locks. Upgrade every member to 3.5.13 or later, or to 3.4.31`,
      ),
    });
  });

  async function logOfStart(version: string): Promise<unknown[]> {
    const lines: unknown[] = [];
    const logger = { ...silent, warn: (line: unknown) => void lines.push(line) };
    const locks = await createLockService({ store: etcdStore({ client: clientOf(version), prefix }), logger });
    await locks.close();
    return lines;
  }

  it.each(['3.4.0', '3.4.4', '3.4.23', '3.4.30', '3.5.0-rc.1', '3.5.2', '3.5.12'])(
    'warns that etcd %s can revoke live leases',
    async (version) => {
      const warning = new RegExp(`has version ${version}.*two holders.*3\\.5\\.13.*3\\.4\\.31`);
      expect(await logOfStart(version)).toEqual([expect.stringMatching(warning)]);
    },
  );

  it('refuses such a version outside development and tests, unless the risk is accepted', async () => {
    inProduction(ends);
    await expect(open({ client: clientOf('3.5.12') })).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      message: expect.stringMatching(/has version 3\.5\.12.*Upgrade every member.*allowDataLoss/),
    });
    expect((await open({ client: clientOf('3.5.12'), allowDataLoss: true })).warnings).toEqual([]);
    await expect(open({ client: clientOf('') })).rejects.toThrow(/does not report its version.*allowDataLoss/);
    await open({ client: clientOf('3.5.13') });
  });

  it.each(['3.4.31', '3.5.13', '3.5.100', '3.6.0', '3.10.0', '4.0.0'])('does not warn of etcd %s', async (version) => {
    expect(await logOfStart(version)).toEqual([]);
  });

  it('reports a server that is not etcd, and one that does not reply', async () => {
    for (const [reply, said] of [
      ['HTTP/1.1 400 Bad Request\r\n\r\n', ' cannot be reached within 1500 ms'],
      [undefined, ' did not reply within 1500 ms'],
    ] as const) {
      const server = createServer((socket) => {
        socket.on('error', () => undefined);
        socket.on('data', () => reply && socket.end(reply));
      });
      const port = await listening(server);
      const error = await opened(`http://127.0.0.1:${port}`);
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true, cause: expect.any(Error) });
      expect(error.message).toContain(said);
      expect(error.message).not.toMatch(/DEADLINE_EXCEEDED|LB pick|name resolution/);
    }
  });
});

describe('permissions', () => {
  it('authenticates, and reports a wrong password or a missing permission without revealing secrets', async () => {
    const server = await EtcdServer.start({ args: ['--bcrypt-cost', '4'] });
    ends.push(() => server.stop());
    const root = new Etcd3({ hosts: server.url });
    ends.push(() => root.close());
    const role = await root.role('locks').create();
    await role.grant({ permission: 'Readwrite', range: root.range({ prefix: `${prefix}/` }) });
    const user = root.user('app');
    await user.create('hunter2');
    await user.addRole('locks');
    const rootUser = root.user('root');
    await rootUser.create('correct-horse');
    await rootUser.addRole('root');
    await root.auth.authEnable();

    const auth = { username: 'app', password: 'hunter2' };
    const [a, b] = [await open({ hosts: server.url, auth }), await open({ hosts: server.url, auth })];
    const hold = await take(a, key, { ttl: SHORT_TTL });
    const waiting = b.acquire(request(key, { wait: true, ttl: SHORT_TTL }));
    await until(async () => (await a.inspect(key))?.waiters === 1);
    await untilKeptAlive(hold);
    expect(await hold.release()).toBe(true);
    const next = await granted(waiting);
    // Changing the users invalidates some kinds of auth tokens.
    const admin = new Etcd3({ hosts: server.url, auth: { username: 'root', password: 'correct-horse' } });
    ends.push(() => admin.close());
    await admin.user('other').create('x');
    expect(await next.release()).toBe(true);

    for (const [wrong, message] of [
      [{ auth: { username: 'app', password: 'wrong-horse' } }, /authentication failed/],
      [{}, /user name is empty/],
      [{ auth, prefix: 'elsewhere' }, /permission denied/],
    ] as const) {
      const error = await failureOf(open({ hosts: server.url, ...wrong }));
      expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: false });
      expect(error.message).toMatch(message);
      expect(`${error.stack} ${JSON.stringify(error)} ${JSON.stringify(error.cause)}`).not.toMatch(/hunter2|horse/);
    }
  });
});
