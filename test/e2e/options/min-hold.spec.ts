import { describe, expect, it } from '@jest/globals';
import { Injectable, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { DistributedLock, LockModule, LockService, type LockModuleOptions } from '../../../lib/index.js';
import { etcdStore } from '../../../lib/stores/coordination/etcd/index.js';
import { zookeeperStore } from '../../../lib/stores/coordination/zookeeper/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';
import { memoryProcess } from '../../support/workers/memory-process.js';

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
    ['etcd', (options: object) => etcdStore({ hosts: 'localhost:2379', ...options })],
    ['zookeeper', (options: object) => zookeeperStore({ connectionString: 'localhost:2181', ...options })],
  ])('on %s is refused, unless the store allows it to end early', async (name, store) => {
    const advice = `pass allowDataLoss: true to ${name}Store()`;
    await expect(start({ store: store({}), lazyConnect: true }, Reports)).rejects.toThrow(/Reports.send: minHold is/);
    await expect(start({ store: store({}), lazyConnect: true, minHold: '1m' })).rejects.toThrow(advice);
    const manual = await start({ store: store({}), lazyConnect: true });
    await expect(manual.app.get(LockService).acquire('k', { minHold: '1m' })).rejects.toThrow(advice);

    const allowed = await start({ store: store({ allowDataLoss: true }), lazyConnect: true }, Reports);
    await Promise.all([manual.app.close(), allowed.app.close()]);
    expect(allowed.warnings).toEqual([]);
  });

  it('is allowed on a store with leases', async () => {
    const { app, warnings } = await start({ store: postgresStore({ connection }), lazyConnect: true }, Reports);
    await app.close();
    expect(warnings).toEqual([]);
  });
});
