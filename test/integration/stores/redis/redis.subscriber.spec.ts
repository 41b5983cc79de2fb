import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { driverOf } from '../../../../lib/stores/redis/client/driver-factory.js';
import { clientFamilies } from '../../../support/stores/redis/redis-clients.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { until } from '../../../support/time.js';

let server: RedisServer;
beforeAll(async () => void (server = await RedisServer.start()));
afterAll(() => server.stop());

it.each(clientFamilies)(
  '$name: a subscriber that is destroyed while it connects leaves no connection',
  async (family) => {
    const user = await family.connect({ url: server.url });
    try {
      const driver = driverOf(user.client);
      const connect = () => {
        const subscriber = driver.subscriber(() => undefined);
        subscriber.listen({ ready: () => undefined, failed: () => undefined, ended: () => undefined });
        subscriber.start();
        return subscriber;
      };
      const destroyed = connect();
      // node-redis creates its socket asynchronously.
      await Promise.resolve();
      destroyed.destroy();

      // By the time a later subscriber is ready, the server has seen the first one.
      const later = connect();
      await until(() => later.ready);
      later.destroy();
      await until(async () => /connected_clients:1\r/.test(String(await user.send('INFO', 'clients'))));
      expect(destroyed.ready).toBe(false);
    } finally {
      user.close();
    }
  },
);
