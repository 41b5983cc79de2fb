import { afterAll } from '@jest/globals';
import { ServerlessRedis } from '../../support/stores/redis/hosted-redis.js';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { lockContract, recordContract } from '../../support/stores/redis/redis-profiles.js';

const serverless = await ServerlessRedis.start();
afterAll(() => serverless.stop());

lockContract('slot checks and sharded publish', {
  hooks: serverless.hooks(),
  fencing: 'per-key',
  groups: 'all',
  connect: () => clientFamily('ioredis6').connect({ url: serverless.url }),
});
recordContract(serverless.url);
