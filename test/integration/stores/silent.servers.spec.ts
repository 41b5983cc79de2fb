import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { etcdStore } from '../../../lib/stores/etcd/index.js';
import { mysqlStore } from '../../../lib/stores/mysql/index.js';
import { postgresStore } from '../../../lib/stores/postgres/index.js';
import { redisStore } from '../../../lib/stores/redis/index.js';
import { redlockStore } from '../../../lib/stores/redlock/index.js';
import { zookeeperStore } from '../../../lib/stores/zookeeper/index.js';
import { TestEngine } from '../../support/test-engine.js';

// Takes connections, and never says a word.
const sockets = new Set<Socket>();
const server = createServer((socket) => {
  sockets.add(socket.on('error', () => undefined).on('close', () => sockets.delete(socket)));
});
beforeAll(async () => {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
});
afterAll(() => {
  for (const socket of sockets) socket.destroy();
  server.close();
});

const host = (): string => `127.0.0.1:${(server.address() as AddressInfo).port}`;
const connectTimeout = 1_500;
// The second where the machine is so busy that connecting is given up before the wait is over.
const NOT_MADE = /its first connection was not made within \d+ ms|no connection (to PostgreSQL )?.*within 1500 ms/;
const ANSWER = /waited for its first answer. If the port takes connections, it may be one with TLS/;
const TLS = /\(TLS\).*waited for the TLS handshake. If the port takes connections, it may be one without TLS/;

interface Silent {
  readonly make: () => LockStore;
  /** What a call says whose wait is over, and what `open()` says. */
  readonly call: RegExp;
  readonly open: RegExp;
}

const stores: Record<string, Silent> = {
  'redis by redis:': {
    make: () => redisStore({ url: `redis://${host()}`, connectTimeout }),
    call: ANSWER,
    open: ANSWER,
  },
  'redis by rediss:': { make: () => redisStore({ url: `rediss://${host()}`, connectTimeout }), call: TLS, open: TLS },
  redlock: {
    make: () => redlockStore({ urls: [0, 1, 2].map((db) => `redis://${host()}/${db}`), connectTimeout }),
    call: ANSWER,
    open: ANSWER,
  },
  ...Object.fromEntries(
    (['table', 'row', 'advisory'] as const).map((mode) => [
      `postgres ${mode}`,
      {
        make: () => postgresStore({ connection: `postgres://${host()}/app`, mode, connectTimeout }),
        call: NOT_MADE,
        open: /no connection to PostgreSQL at 127.0.0.1:\d+\/app within 1500 ms/,
      },
    ]),
  ),
  ...Object.fromEntries(
    (['table', 'row', 'named'] as const).map((mode) => [
      `mysql ${mode}`,
      {
        make: () => mysqlStore({ connection: `mysql://${host()}/app`, mode, connectTimeout }),
        call: NOT_MADE,
        // The library may be the first to give up.
        open: /mysql at 127.0.0.1:\d+\/app: (no connection within 1500 ms|connect ETIMEDOUT)/,
      },
    ]),
  ),
  etcd: {
    make: () => etcdStore({ hosts: `http://${host()}`, connectTimeout }),
    call: NOT_MADE,
    open: /etcd at http:\/\/127.0.0.1:\d+ gave no answer within 1500 ms/,
  },
  zookeeper: {
    make: () => zookeeperStore({ connectionString: host(), connectTimeout }),
    call: NOT_MADE,
    open: /zookeeper at 127.0.0.1:\d+ cannot be reached within 1500 ms/,
  },
};

describe.each(Object.entries(stores))(
  'a server that takes connections and is silent: %s',
  (_, { make, call, open }) => {
    it('is named with what was waited for, and holds up no close()', async () => {
      const engine = new TestEngine(make());
      const start = performance.now();
      await expect(engine.acquire('a', { wait: 1_000 })).rejects.toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        message: expect.stringMatching(call),
      });
      const failed = performance.now();
      expect(failed - start).toBeLessThan(3_000);
      await engine.close();
      expect(performance.now() - failed).toBeLessThan(2_000);
    });

    it('keeps no store from saying so at the start', async () => {
      const store = make();
      await expect(Promise.resolve(store.open())).rejects.toMatchObject({
        code: 'LOCK_UNAVAILABLE',
        message: expect.stringMatching(open),
      });
      await store.close();
    });
  },
);
