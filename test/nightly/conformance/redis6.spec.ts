import { findRedis6 } from '../../../tools/servers/binaries.mjs';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { lockContract, recordContract, startServer } from '../../support/stores/redis/redis-profiles.js';

const { url, hooks } = await startServer([], findRedis6());

lockContract('Redis 6.0', { hooks, redlock: true, connect: () => clientFamily('ioredis6').connect({ url }) });
recordContract(url);
