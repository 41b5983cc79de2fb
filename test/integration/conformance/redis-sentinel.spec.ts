import { afterAll } from '@jest/globals';
import { RedisSentinelBackend } from '../../support/stores/redis/redis-sentinel-backend.js';
import { sentinelConformance } from '../../support/stores/redis/redis-topology-conformance.js';

const backend = await RedisSentinelBackend.start();
afterAll(() => backend.stop());

sentinelConformance(backend, ['redis']);
