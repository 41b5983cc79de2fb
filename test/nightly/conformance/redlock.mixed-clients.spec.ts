import { redlockConformance } from '../../support/stores/redis/redlock-conformance.js';

await redlockConformance({
  nodes: 5,
  families: ['redis6', 'ioredis6', 'ioredis5', 'redis5'],
  prefix: 'conformance',
  groups: 'store',
});
