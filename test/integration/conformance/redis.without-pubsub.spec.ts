import { WITHOUT_PUB_SUB } from '../../support/stores/redis/hosted-redis.js';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { lockContract, recordContract, startServer } from '../../support/stores/redis/redis-profiles.js';

const { url, hooks } = await startServer(WITHOUT_PUB_SUB);

lockContract('no pub/sub', {
  hooks,
  groups: 'all',
  redlock: true,
  connect: () => clientFamily('ioredis6').connect({ url }),
});
recordContract(url, { watches: false });
