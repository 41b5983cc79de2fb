import { afterAll } from '@jest/globals';
import { RedisClusterBackend } from '../../support/stores/redis/redis-cluster-backend.js';
import { clusterConformance } from '../../support/stores/redis/redis-topology-conformance.js';

const backend = await RedisClusterBackend.start();
afterAll(() => backend.stop());

clusterConformance(backend, ['ioredis5', 'redis']);
