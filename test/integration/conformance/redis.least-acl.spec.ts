import { documentedAcl } from '../../support/stores/redis/hosted-redis.js';
import { clientFamily } from '../../support/stores/redis/redis-clients.js';
import { lockContract, recordContract, startServer } from '../../support/stores/redis/redis-profiles.js';

const users = (['locks', 'records', 'redlock'] as const).flatMap((user) => ['--user', user, ...documentedAcl(user)]);
const { url, hooks } = await startServer([...users, '--user', 'default', 'off']);

lockContract('the documented ACL', {
  hooks,
  redlock: true,
  connect: (username) => clientFamily('redis6').connect({ url, username, password: 'password' }),
});
recordContract(url.replace('//', '//records:password@'));
