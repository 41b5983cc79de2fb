import { describe, expect, it } from '@jest/globals';
import { Controller, Injectable, Param, ParseIntPipe, Post, Req, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockService } from 'nestjs-distributed-lock';
import { IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { memoryRecords } from 'nestjs-distributed-lock/memory';
import type { IncomingMessage } from 'node:http';
import pLimit from 'p-limit';
import request from 'supertest';
import { useCleanUps } from '../../support/clean-ups.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';
import { Gate, until } from '../../support/time.js';

type Limit = <T>(task: () => Promise<T>) => Promise<T>;

const cleanUps = useCleanUps();

async function boundLimit(): Promise<Limit> {
  const { Limiter } = await classesOf(exampleWith('class Limiter', 'docs/reference/nest.md'));
  const limiter = new Limiter!() as { run: Limit };
  return (task) => limiter.run(task);
}

async function start(metadata: ModuleMetadata = {}) {
  const imports = [lockModule({ interceptor: true }), IdempotencyModule.forRoot({ records: memoryRecords() })];
  const module = await Test.createTestingModule({ imports, ...metadata })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication();
  app.use((incoming: IncomingMessage, _: unknown, next: () => void) => {
    Object.assign(incoming, { user: { id: incoming.headers['x-user'] } });
    next();
  });
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');
  return app;
}

describe('the coupon of a user whose task is queued behind that of another', () => {
  /** Serves a route whose service has `user` in its key, and returns whose coupon Bob gets. */
  async function couponOfBob(user: string): Promise<string> {
    @Injectable()
    class CouponsService {
      @Idempotent(`claim:${user}:<campaign>`)
      async claim(userId: string, campaign: number) {
        return { userId, campaign };
      }
    }

    @Controller('campaigns')
    class CampaignsController {
      limit: Limit = pLimit(1);

      constructor(private readonly coupons: CouponsService) {}

      @Post(':id/claim')
      async claim(@Req() incoming: { user: { id: string } }, @Param('id', ParseIntPipe) id: number) {
        return this.limit(() => this.coupons.claim(incoming.user.id, id));
      }
    }
    const app = await start({ providers: [CouponsService], controllers: [CampaignsController] });

    const controller = app.get(CampaignsController);
    const { limit } = controller;
    const bothQueued = new Gate();
    let queued = 0;
    controller.limit = (task) => {
      queued += 1;
      return limit(() => bothQueued.pass().then(task));
    };
    const claim = async (id: string) => request(app.getHttpServer()).post('/campaigns/1/claim').set('x-user', id);
    const ann = claim('ann');
    await bothQueued.reached;
    const bob = claim('bob');
    await until(() => queued === 2);
    bothQueued.open();
    expect((await ann).body).toEqual({ userId: 'ann', campaign: 1 });
    return ((await bob).body as { userId: string }).userId;
  }

  it('cannot have a key with <ctx.user.id>', async () => {
    await expect(couponOfBob('<ctx.user.id>')).rejects.toThrow('the method is not a handler');
  });

  it('is their own if the user is an argument', async () => {
    expect(await couponOfBob('<userId>')).toBe('bob');
  });
});

describe('a reentrant call that is queued behind a task of the holder', () => {
  async function entersLockOfHolder(limit: Limit): Promise<boolean> {
    const locks = (await start()).get(LockService);
    const [task, rest] = [new Gate(), new Gate()];
    const holder = locks.withLock('account:1', () => limit(() => task.pass()).then(() => rest.pass()));
    await task.reached;
    const options = { reentrant: true, wait: 0, onContended: () => false };
    const other = limit(() => locks.withLock('account:1', options, async () => true));
    task.open();
    const hasEntered = await other;
    rest.open();
    await holder;
    return hasEntered;
  }

  it("enters the holder's lock", async () => {
    expect(await entersLockOfHolder(pLimit(1))).toBe(true);
  });

  it('is kept out if the task is bound', async () => {
    expect(await entersLockOfHolder(await boundLimit())).toBe(false);
  });
});
