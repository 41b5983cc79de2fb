import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockStore } from '../../../lib/core/contract/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { mongodbStore } from '../../../lib/stores/mongodb/index.js';
import { redlockStore } from '../../../lib/stores/redis/redlock/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { mysqlStore } from '../../../lib/stores/sql/mysql/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { TestEngine } from '../../support/test-engine.js';
import { block } from '../../support/time.js';

// Accepts connections, and never replies.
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
const NOT_MADE = /its first connection was not established within \d+ ms/;
const ANSWER = /waited for the first reply. If the port accepts connections, it may require TLS/;
const TLS = /\(TLS\).*waited for the TLS handshake. If the port accepts connections, it may not use TLS/;

interface Silent {
  readonly make: (connectTimeout: number) => LockStore;
  /** The expected errors of a call whose wait has expired, and of `open()`. */
  readonly call: RegExp;
  readonly open: RegExp;
}

const stores: Record<string, Silent> = {
  'redis by redis:': {
    make: (connectTimeout: number) => redisStore({ url: `redis://${host()}`, connectTimeout }),
    call: ANSWER,
    open: ANSWER,
  },
  'redis by rediss:': {
    make: (connectTimeout: number) => redisStore({ url: `rediss://${host()}`, connectTimeout }),
    call: TLS,
    open: TLS,
  },
  redlock: {
    make: (connectTimeout: number) =>
      redlockStore({ urls: [0, 1, 2].map((db) => `redis://${host()}/${db}`), connectTimeout }),
    call: ANSWER,
    open: ANSWER,
  },
  postgres: {
    make: (connectTimeout: number) => postgresStore({ connection: `postgres://${host()}/app`, connectTimeout }),
    call: NOT_MADE,
    open: /no connection to PostgreSQL at 127.0.0.1:\d+\/app within 1500 ms/,
  },
  mysql: {
    make: (connectTimeout: number) => mysqlStore({ connection: `mysql://${host()}/app`, connectTimeout }),
    call: NOT_MADE,
    open: /no connection to mysql at 127.0.0.1:\d+\/app within 1500 ms/,
  },
  mongodb: {
    make: (connectTimeout: number) => mongodbStore({ url: `mongodb://${host()}/app`, connectTimeout }),
    call: NOT_MADE,
    open: /MongoDB at 127.0.0.1:\d+\/app failed: .*timed out/,
  },
  etcd: {
    make: (connectTimeout: number) => etcdStore({ hosts: `http://${host()}`, connectTimeout }),
    call: NOT_MADE,
    open: /etcd at http:\/\/127.0.0.1:\d+ did not reply within 1500 ms/,
  },
  zookeeper: {
    make: (connectTimeout: number) => zookeeperStore({ connectionString: host(), connectTimeout }),
    call: NOT_MADE,
    open: /zookeeper at 127.0.0.1:\d+ cannot be reached within 1500 ms/,
  },
};

describe.each(Object.entries(stores))(
  'a server that accepts connections but never replies: %s',
  (_, { make, call, open }) => {
    // Runs first, so that the client library is loaded before a call has to meet its `wait`.
    it.each([
      ['', 0],
      // The client library's own timer is then due as well.
      [', also if the event loop stalls until after the timeout', 1_800],
    ])('is reported by open()%s', async (_, stall) => {
      const store = make(1_500);
      server.once('connection', () => setTimeout(block, 50, stall));
      try {
        await expect(Promise.resolve(store.open())).rejects.toMatchObject({
          code: 'LOCK_STORE',
          message: expect.stringMatching(open),
        });
      } finally {
        await store.close();
      }
    });

    it('is reported by a call, and does not delay close()', async () => {
      // Neither the call nor close() may wait for this timeout.
      const engine = new TestEngine(make(3_600_000));
      try {
        await expect(engine.acquire('a', { wait: 1_500 })).rejects.toMatchObject({
          code: 'LOCK_UNAVAILABLE',
          detail: expect.stringMatching(call),
        });
      } finally {
        await engine.close();
      }
    });
  },
);
