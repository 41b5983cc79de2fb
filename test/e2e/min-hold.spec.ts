import { describe, expect, it } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { DistributedLock, LockModule, LockService, type LockModuleOptions } from '../../lib/index.js';
import { etcdStore } from '../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../lib/stores/coordination/zookeeper/index.js';
import { memoryStore } from '../../lib/stores/memory/index.js';
import { postgresStore } from '../../lib/stores/sql/postgres/index.js';
import { silent } from '../support/fakes/silent-logger.js';
import { elapse } from '../support/time.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { memoryProcess } from '../support/workers/memory-process.js';

useVirtualTime();

const connection = 'postgres://user@localhost/app';

@Injectable()
class Reports {
  @DistributedLock('report', { minHold: '1m' })
  async send(): Promise<void> {
    await elapse(1);
  }
}

async function start(options: LockModuleOptions, ...providers: Type[]) {
  const warnings: string[] = [];
  const app = await Test.createTestingModule({ imports: [LockModule.forRoot(options)], providers })
    .setLogger({ ...silent, warn: (line: string) => void warnings.push(line) })
    .compile();
  return { app: await app.init(), warnings };
}

describe('minHold at shutdown', () => {
  it('keeps the key of a revoked hold beyond its ttl and the end of its callback', async () => {
    const server = memoryStore();
    const { app } = await start({ store: memoryProcess(server), shutdownTimeout: 0 });
    const options = { minHold: '10s', ttl: '1s' } as const;
    const run = app.get(LockService).withLock('report', options, ({ signal }) => once(signal, 'abort'));
    await elapse(10);
    await Promise.all([app.close(), run]);

    await elapse(9_900);
    expect(await server.inspect('report')).toBeDefined();
    await elapse(1_000);
    expect(await server.inspect('report')).toBeUndefined();
  });

  it.each([
    ['etcd', 1, () => etcdStore({ hosts: 'localhost:2379' })],
    ['ZooKeeper', 1, () => zookeeperStore({ connectionString: 'localhost:2181' })],
    ['PostgreSQL', 0, () => postgresStore({ connection })],
  ])('on %s causes %i warnings at start-up', async (_, count, store) => {
    const decorated = await start({ store: store(), lazyConnect: true }, Reports);
    const configured = await start({ store: store(), lazyConnect: true, minHold: '1m' });
    await Promise.all([decorated.app.close(), configured.app.close()]);

    expect(decorated.warnings).toEqual(Array(count).fill(expect.stringMatching(/Reports.send.* minHold of 60000 ms/)));
    expect(configured.warnings).toEqual(Array(count).fill(expect.stringContaining('LockModule has a minHold')));
  });
});
