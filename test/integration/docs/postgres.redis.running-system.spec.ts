// Follows the procedures for changing a running system, on servers that already have data and traffic.
import { describe, expect, it } from '@jest/globals';
import { Injectable, Module, type Type } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { appendFile, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DistributedLock, LeaderElection, LockModule, LockService, OnOneInstance } from '../../../lib/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { serverStarter, useCleanUps, useServer } from '../../support/clean-ups.js';
import { examples, exampleWith, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gauge } from '../../support/nest/application.js';
import { runRedisCli } from '../../support/stores/redis/redis-cli.js';
import { TIMEOUTS } from '../../support/stores/timeouts.js';
import { until } from '../../support/time.js';

const CHECKLIST = 'docs/guides/production.md';
const cleanUps = useCleanUps();

describe('turning on appendonly', () => {
  /** Starts a Redis that has one key in its snapshot. `shell` runs a script whose redis-cli reaches that server. */
  async function runningRedis() {
    const folder = await mkdtemp(join(tmpdir(), 'redis-conf-'));
    cleanUps.push(() => rm(folder, { recursive: true }));
    const configFile = join(folder, 'redis.conf');
    // Writing a key takes 0.3 s, so that the file is incomplete unless the procedure waits for it.
    await writeFile(configFile, 'rdb-key-save-delay 300000\n');
    const server = await serverStarter(cleanUps)(RedisServer.start({ configFile }));
    const shell = (script: string) => runRedisCli(server.port, script);
    await shell('redis-cli SET before 1; redis-cli SAVE');
    return { server, configFile, shell };
  }

  it('keeps earlier and later keys over a crash', async () => {
    const { server, shell } = await runningRedis();
    await shell(examples('sh').find(({ file, code }) => file === CHECKLIST && code.includes('appendonly'))!.code);
    await shell('redis-cli SET after 2');
    await server.restart();
    expect(await shell('redis-cli MGET before after')).toBe('1\n2');
  });

  it('control: an edit of redis.conf and a restart lose the snapshot, as the page warns', async () => {
    const { server, configFile, shell } = await runningRedis();
    await appendFile(configFile, 'appendonly yes\n');
    await server.restart();
    expect(await shell('redis-cli DBSIZE')).toBe('0');
  });
});

describe('changing the store', () => {
  const redis = useServer(() => RedisServer.start());
  const postgres = useServer(() => PostgresServer.start());

  // The page shows the first deploy. The other versions of the application are derived from it.
  const example = exampleWith("store: 'old'", 'docs/guides/changing-a-running-system.md');
  const withOneStore = (store: string): string =>
    example.code
      .replace(/stores: .*(?= }\),\n)/, `store: ${store}`)
      .replace(/ *@DistributedLock.*'old'.*\n/, '')
      .replaceAll(/, store: 'old'|, { store: 'old' }/g, '');
  const VERSIONS = {
    original: withOneStore('postgresStore({ connection })'),
    first: example.code,
    second: withOneStore('redisStore({ url })').replaceAll(/ *@(Cron|OnOneInstance|LeaderElection)\(.*\n/g, ''),
    third: withOneStore('redisStore({ url })'),
  };
  type Version = keyof typeof VERSIONS;

  /** Runs two versions side by side, until each instance with a schedule has seen two ticks after both have started. */
  async function overlap(...versions: Version[]) {
    const payments = new Gauge();
    const leaders: Version[] = [];
    const runs: number[] = [];

    async function start(version: Version) {
      const code = VERSIONS[version]
        .replace('pay(orderId: string) {}', 'pay(orderId: string) { await onPayment(); }')
        .replace('onLeadershipAcquired() {}', 'onLeadershipAcquired() { onLeadership(); }');
      const load = runnable(
        { ...example, code },
        {
          ...{ DistributedLock, Injectable, LeaderElection, Module, OnOneInstance, ScheduleModule },
          process: { env: { REDIS_URL: redis().url, DATABASE_URL: postgres().url } },
          Cron: () => Cron('* * * * * *'),
          LockModule: { forRoot: (options: object) => LockModule.forRoot({ ...options, wait: '30s' }) },
          redisStore: (options: object) => redisStore({ ...TIMEOUTS, ...options }),
          postgresStore: (options: object) => postgresStore({ ...TIMEOUTS, ...options }),
          onPayment: () => payments.run(),
          onLeadership: () => leaders.push(version),
        },
      );
      const classes = await (load as () => Promise<Record<string, Type>>)();
      const app = await Test.createTestingModule({ imports: [classes['AppModule']!] })
        .setLogger(silent)
        .compile();
      cleanUps.push(() => app.close());
      const ticks: number[] = [];
      app.get(LockService).on('jobSkipped', ({ scheduledAt }) => ticks.push(scheduledAt!));
      app.get(LockService).on('jobStarted', ({ scheduledAt }) => {
        ticks.push(scheduledAt!);
        runs.push(scheduledAt!);
      });
      await app.init();
      const orders = app.get<{ pay(orderId: string): Promise<void> }>(classes['OrderService']!);
      return { orders, ticks: code.includes('@Cron') ? ticks : undefined };
    }

    const instances = await Promise.all(versions.map(start));
    const started = Date.now();
    await Promise.all([...instances, ...instances, ...instances].map(({ orders }) => orders.pay('7')));
    const hasSeenTwo = (ticks: number[]) => ticks.filter((tick) => tick > started).length >= 2;
    await until(() => leaders.length > 0 && instances.every(({ ticks }) => !ticks || hasSeenTwo(ticks)));
    return { holders: payments.most, leaders: leaders.length, hasRepeatedTick: new Set(runs).size < runs.length };
  }

  it.each<[Version, Version]>([
    ['original', 'first'],
    ['first', 'second'],
    ['second', 'third'],
  ])('the %s and the %s version have one holder, one leader and one run of each tick', async (older, newer) => {
    expect(await overlap(older, newer)).toEqual({ holders: 1, leaders: 1, hasRepeatedTick: false });
  });

  it('control: without the second deploy, ticks run twice, and there are two leaders', async () => {
    expect(await overlap('first', 'third')).toEqual({ holders: 1, leaders: 2, hasRepeatedTick: true });
  });
});
