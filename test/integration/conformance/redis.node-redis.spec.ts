import { afterAll } from '@jest/globals';
import { RedisBackend } from '../../support/stores/redis/redis-backend.js';
import { redisConformance } from '../../support/stores/redis/redis-conformance.js';

const backend = await RedisBackend.start();
afterAll(() => backend.stop());

redisConformance(backend, { family: 'redis6', groups: 'store' });
