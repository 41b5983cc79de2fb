import { expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { randomUUID } from 'node:crypto';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { LockService } from '../../../lib/index.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { useCleanUps, useServer } from '../../support/clean-ups.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';

const cleanUps = useCleanUps();
const server = useServer(() => RedisServer.start());

@Injectable()
class Refunds {
  @Idempotent('refund:<orderId>')
  async refund(orderId: number): Promise<string> {
    return `${orderId}:${randomUUID()}`;
  }
}

async function start(page: string, prefix: string) {
  const env = jest.replaceProperty(process, 'env', { ...process.env, REDIS_URL: server().url, REDIS_PREFIX: prefix });
  cleanUps.push(() => env.restore());
  const { AppModule } = await classesOf(exampleWith('class AppModule', page));
  const module = Test.createTestingModule({ imports: [AppModule!], providers: [Refunds] });
  const app = await (await module.setLogger(silent).compile()).init();
  cleanUps.push(() => app.close());
  return { locks: app.get(LockService), refunds: app.get(Refunds) };
}

it.each(['docs/stores/redis.md', 'docs/zh/redis.md'])(
  'with the module of %s, only instances with the same prefix share locks and records',
  async (page) => {
    const prefix = randomUUID();
    const [first, second] = [await start(page, prefix), await start(page, prefix)];
    const staging = await start(page, `${prefix}-staging`);

    const refund = await first.refunds.refund(7);
    expect(await second.refunds.refund(7)).toBe(refund);
    expect(await staging.refunds.refund(7)).not.toBe(refund);

    await first.locks.withLock('order:7', async () => {
      const tryLock = ({ locks }: typeof first) => locks.withLock('order:7', { wait: 0 }, async () => 'ran');
      await expect(tryLock(second)).rejects.toMatchObject({ name: 'LockContendedError' });
      await expect(tryLock(staging)).resolves.toBe('ran');
    });
  },
);
