import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { CronJob } from 'cron';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createLockService } from '../../../lib/index.js';
import { cursorKey } from '../../../lib/jobs/durable/cursor.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { useCleanUps } from '../../support/clean-ups.js';
import { elapse, until } from '../../support/time.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import { createStore, type StoreConfig } from '../suite/stores.js';
import { TARGETS, type Deployment } from '../suite/targets.js';
import type { Commands, Config, Run } from './durable-jobs.worker.js';

const DAY = 86_400_000;
const cleanUps = useCleanUps();

// One target for each store.
const targets = TARGETS.filter(
  ({ name, server }) => hasServer(server) && !/node-redis|sentinel|cluster|replica-set/.test(name),
);

describe.each(targets)('a durable job on $name', (target) => {
  let deployment: Deployment;
  /** Without a client of the application, which would stay open. */
  const storeConfig = () => ({ ...deployment.stores[0]!, library: undefined }) as StoreConfig;
  beforeAll(async () => {
    deployment = await target.deploy();
  }, 120_000);
  afterAll(async () => {
    await deployment.stop();
  });

  if (['redlock', 'etcd', 'zookeeper'].includes(target.server)) {
    it('is refused', async () => {
      await using locks = await createLockService({ store: await createStore(storeConfig(), false), logger: false });
      await expect(locks.runJob('settle', { tick: new Date(), retries: 1 }, () => 'ran')).rejects.toThrow(
        "catchUp and retries need a store that keeps a job's progress",
      );
    });
    return;
  }

  it('succeeds once for each tick, in order, through errors, a crash and a downtime', async () => {
    const folder = mkdtempSync(join(tmpdir(), 'jobs-'));
    cleanUps.push(() => rmSync(folder, { recursive: true }));
    const config: Config = { store: storeConfig(), log: join(folder, 'runs') };
    writeFileSync(config.log, '');
    const runs = () =>
      readFileSync(config.log, 'utf8')
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line) as Run);
    const successes = () => runs().flatMap(({ outcome, scheduledAt }) => (outcome === 'succeeded' ? scheduledAt : []));
    const caughtUp = (now = Date.now()) => until(() => (successes().at(-1) ?? 0) >= now, 60_000);
    const start = async () => {
      const worker = await WorkerProcess.launch<Commands>('test/faults/jobs/durable-jobs.worker.ts', config);
      cleanUps.push(() => worker.kill());
      return worker;
    };

    const first = await start();
    await caughtUp();
    await first.remote.hang();
    const second = await start();
    await first.kill();
    await caughtUp();
    await second.stop();
    await elapse(2_000);
    const last = await Promise.all([start(), start()]);
    await caughtUp();
    await Promise.all(last.map((worker) => worker.stop()));

    const [since] = successes();
    expect(successes()).toEqual(successes().map((_, index) => since! + index * 1_000));
    // Each failure is followed by the next attempt of its tick.
    const all = runs().slice(0, runs().findLastIndex(({ outcome }) => outcome === 'succeeded') + 1);
    expect(all.flatMap(({ outcome }, index) => (outcome === 'succeeded' ? [] : all[index + 1]))).toMatchObject(
      all.flatMap(({ outcome, scheduledAt, attempt }) =>
        outcome === 'succeeded' ? [] : { scheduledAt, attempt: attempt + 1 },
      ),
    );
    expect(new Set(all.map(({ outcome }) => outcome))).toEqual(new Set(['succeeded', 'threw', 'hung']));
  }, 180_000);

  it('keeps its progress for a year after a tick that is years away', async () => {
    const store = await createStore(storeConfig());
    await using locks = await createLockService({ store, logger: false });
    const tick = CronJob.from({ cronTime: new Date(Date.now() + 1_500 * DAY), onTick: () => undefined });
    await locks.runJob('leap-day', { tick, catchUp: '1d' }, () => undefined);
    expect(Math.round((await store.inspect(cursorKey('leap-day')))!.remaining! / DAY)).toBe(1_500 + 365);
  });
});
