import { expect, it, jest } from '@jest/globals';
import { Controller, Post } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import request from 'supertest';
import { DistributedLock } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { keysOf, lockModule } from '../../support/nest/application.js';
import { Gate, until } from '../../support/time.js';

const cleanUps = useCleanUps();

@Controller()
class Orders {
  @Post()
  @DistributedLock('order', { awaitRelease: false })
  async create(): Promise<string> {
    return 'created';
  }
}

it('a route with awaitRelease: false responds while its release is in flight', async () => {
  const [store, gate] = [memoryStore(), new Gate()];
  const acquire = store.acquire.bind(store);
  jest.spyOn(store, 'acquire').mockImplementation(async (acquisition) => {
    const result = await acquire(acquisition);
    if (result.acquired) {
      const release = result.hold.release.bind(result.hold);
      result.hold.release = () => gate.pass().then(release);
    }
    return result;
  });
  const module = Test.createTestingModule({ imports: [lockModule({ store })], controllers: [Orders] });
  const app = await (await module.setLogger(silent).compile()).createNestApplication().init();
  cleanUps.push(() => app.close());

  await request(app.getHttpServer()).post('/').expect(201, 'created');
  expect(await keysOf(app).free('order')).toBe(false);
  gate.open();
  await until(() => keysOf(app).free('order'));
});
