// Examples are copied onto public routes. The specs of their pages also send other spellings and forged notices.
import { expect, it } from '@jest/globals';
import * as common from '@nestjs/common';
import { Test } from '@nestjs/testing';
import * as library from 'nestjs-distributed-lock';
import { fakeLockService, testLocks, withTestLocks } from 'nestjs-distributed-lock/testing';
import { randomUUID } from 'node:crypto';
import { interval, map } from 'rxjs';
import request from 'supertest';
import { useCleanUps } from '../../support/clean-ups.js';
import { classesOf, examples, exampleWith, importAll, importedNames, runnable } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { keysOf, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { until } from '../../support/time.js';

const HOLDER = 'web-1:4711';
const cleanUps = useCleanUps();

const SCOPE = { ...common, ...library };

async function serve(controller: common.Type, ...filters: common.ExceptionFilter[]) {
  const locks = testLocks();
  const imports = [library.LockModule.forRoot({ ...locks.options, wait: 0 })];
  common.Controller()(controller);
  const module = await Test.createTestingModule({ imports, controllers: [controller] })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication().useGlobalFilters(...filters);
  cleanUps.push(() => app.close());
  await app.listen(0, '127.0.0.1');
  return { locks, post: (path: string) => request(app.getHttpServer()).post(path) };
}

it('no example takes a key from a parameter of a request without a pipe', () => {
  const handlers = examples('ts').filter(({ code }) => /@(DistributedLock|Idempotent)\(/.test(code));
  const unparsed = handlers.filter(({ code }) => /@(Param|Query|Body|MessageBody|Payload)\('\w+'\)/.test(code));
  expect(unparsed.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
  expect(handlers.filter(({ code }) => code.includes('ParseIntPipe)')).length).toBeGreaterThan(8);
});

it.each(['docs/reference/keys.md', 'docs/zh/keys.md'])('%s: no spelling of a UUID avoids its lock', async (page) => {
  const { locks, post } = await serve(runnable(exampleWith('coupon', page), SCOPE) as common.Type);
  const id = randomUUID();
  locks.contend(`coupon:${id}`);
  await post(`/coupons/${id.toUpperCase()}/redeem`).expect(423);
  for (const other of [id.replaceAll('-', ''), `%7B${id}%7D`]) await post(`/coupons/${other}/redeem`).expect(400);
});

it.each(['docs/reference/options.md', 'docs/zh/options.md'])('%s: the fallback hides the holder', async (page) => {
  const locks = testLocks();
  const Reports = runnable(exampleWith('onContended: (', page), SCOPE) as new () => {
    report(id: number): Promise<string>;
  };
  const reports = withTestLocks(new Reports(), fakeLockService(locks.options));
  locks.contend('report:7', HOLDER);
  expect(await reports.report(7)).toBe('7 is being generated');
});

it('nest.md: BusyFilter sends neither the key nor the holder', async () => {
  class Orders {
    @common.Post()
    @library.DistributedLock('internal-name')
    async pay(): Promise<void> {}
  }
  const { BusyFilter } = await classesOf(exampleWith('BusyFilter', 'docs/guides/nest.md'), SCOPE);
  const { locks, post } = await serve(Orders, new BusyFilter!());
  locks.contend('internal-name', HOLDER);
  const { text } = await post('/').expect(409);
  expect(text).not.toMatch(new RegExp(`internal-name|${HOLDER}`));
});

it('nest.md: a feed keeps no key for a client that has left, before or after its turn', async () => {
  const example = exampleWith("once(signal, 'abort')", 'docs/reference/nest.md');
  const Feed = runnable(example, { ...SCOPE, ...(await importAll(importedNames(example.code))) }) as common.Type;
  common.Controller()(Feed);
  const module = await Test.createTestingModule({ imports: [lockModule()], controllers: [Feed] })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication();
  app.use((incoming: object, _: unknown, next: () => void) => {
    Object.assign(incoming, { user: { id: 1 } });
    next();
  });
  cleanUps.push(() => app.close());
  const feed = interval(5).pipe(map((data) => ({ data })));
  Object.assign(app.get(Feed), { locks: app.get(library.LockService), feed });
  const [url, keys, { open }] = [await listen(app), keysOf(app), http1Platforms[0]![1]];

  const holder = open(url, 'feed');
  await holder.begun;
  const waiter = open(url, 'feed');
  await until(async () => (await keys.waiting('feed:1')) === 1);
  waiter.leave();
  await until(async () => (await keys.waiting('feed:1')) === 0);
  holder.leave();
  await until(() => keys.free('feed:1'));
});
