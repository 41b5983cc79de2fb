import { readFileSync } from 'node:fs';
import { afterAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { createClient } from 'redis';
import { createClient as createClient5 } from 'redis5';
import { ownClient } from '../../../lib/stores/redis/client/driver-factory.js';
import { redisRecords, redisStore } from '../../../lib/stores/redis/store/index.js';
import { ask } from '../../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { createCertificate } from '../../support/certificate.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { locks, records, startAndUse, type Feature } from './sql-features.js';

// Not the address that the clients fall back to.
const host = '127.0.0.2';
const login = { username: 'app', password: 'p@ss/w#rd%' };
const commandTimeout = '10s';
const args = ['--bind', host, '127.0.0.1', '--user', 'app', 'on', `>${login.password}`, '~*', '&*', '+@all'];

const server = await RedisServer.start({ args });
const cleanUps = useCleanUps();
afterAll(() => server.stop());

async function use(feature: Feature): Promise<void> {
  cleanUps.push(() => feature.close());
  await startAndUse(feature);
}

const expectConnection = async () =>
  expect(await ask(server.port, 'CLIENT', 'LIST')).toMatch(/laddr=127\.0\.0\.2:.* db=3 .*user=app/);

it.each<[string, (options: object) => Feature]>([
  ['redisStore', (options) => locks(redisStore({ options, commandTimeout }))],
  ['redisRecords', (options) => records(redisRecords({ options, commandTimeout }))],
])('%s connects with options alone', async (_, create) => {
  await use(create({ host, port: server.port, db: 3, ...login }));
  await expectConnection();
});

const missing = (name: string) => ({
  failure: Object.assign(new Error(`Cannot find package '${name}'`), { code: 'ERR_MODULE_NOT_FOUND' }),
});

describe.each([
  ['ioredis 6', { names: { Redis } }, missing('redis')],
  ['ioredis 5', { names: { Redis: Redis5 } }, missing('redis')],
  ['node-redis 6', missing('ioredis'), { names: { createClient } }],
  ['node-redis 5', missing('ioredis'), { names: { createClient: createClient5 } }],
])('if only %s is installed, the options', (_, ioredis, redis) => {
  async function connect(options: Record<string, unknown>, url?: string): Promise<void> {
    const client = await ownClient(
      { url, options, connectTimeout: 10_000 },
      {
        ioredis: { name: 'ioredis', exports: 'Redis', load: async () => ioredis },
        redis: { name: 'redis', exports: 'createClient', load: async () => redis },
      },
    );
    await use(locks(redisStore({ client, commandTimeout })));
  }

  it('select the server, the user and the database, also as the strings of environment variables', async () => {
    await connect({ host, port: String(server.port), db: '3', tls: undefined, ...login });
    await expectConnection();
  });

  it('complete a URL', async () => {
    await connect({ db: 3, ...login }, `redis://${host}:${server.port}`);
    await expectConnection();
  });

  it('take an empty user name for the default user', async () => {
    const guarded = await RedisServer.start({ args: ['--requirepass', 'secret'] });
    cleanUps.push(() => guarded.stop());
    await connect({ host: '127.0.0.1', port: guarded.port, username: '', password: 'secret' });
  });

  it('enable TLS', async () => {
    const { key, cert } = await createCertificate(server.folder);
    const secure = await RedisServer.start({ tls: { key, cert } });
    cleanUps.push(() => secure.stop());
    await connect({ host: '127.0.0.1', port: secure.port, password: '', tls: { ca: readFileSync(cert) } });
    await connect({ tls: { ca: readFileSync(cert) } }, secure.url);
  });
});
