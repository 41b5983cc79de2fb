import { redlockConformance } from '../support/stores/redis/redlock-conformance.js';

// Without a prefix, keys have the same names as in the redlock package.
await redlockConformance({ nodes: 3, families: ['ioredis6'], prefix: '', groups: 'all' });
