// Gives each form of an address to every client library, and looks on the servers where the key has landed.
import { randomUUID } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { afterAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { redlockStore } from '../../../../lib/stores/redis/redlock/index.js';
import { redisRecords, redisStore } from '../../../../lib/stores/redis/store/index.js';
import { RedisServer } from '../../../../tools/servers/redis/redis-server.js';
import { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import { createCertificate } from '../../../support/certificate.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { keepAlivesTo } from '../../../support/keep-alives.js';
import { clientOfAddress, LIBRARIES } from '../../../support/stores/redis/installed-clients.js';
import { take } from '../../../support/stores/requests.js';
import { until } from '../../../support/time.js';
import { locks, records, startAndUse } from '../sql/sql-features.js';

interface Address {
  readonly url?: string | URL;
  readonly options?: object;
}

// Not the address that the clients fall back to.
const host = '127.0.0.2';
const password = 'hunter2@/#%';
const escaped = encodeURIComponent(password);
const login = { username: 'app', password };
const patient = { commandTimeout: '10s', connectTimeout: '10s' } as const;
const DATABASES = [0, 1, 2, 3];

const folder = mkdtempSync(join(tmpdir(), 'redis-addresses-'));
const path = join(folder, 'redis.sock');
const certificate = await createCertificate(folder);
const ca = readFileSync(certificate.cert);
const users = ['--requirepass', password, '--user', 'app', 'on', `>${password}`, '~*', '&*', '+@all'];
const plain = await RedisServer.start({ args: [...users, '--bind', host, '127.0.0.1', '--unixsocket', path] });
const secure = await RedisServer.start({ args: users, tls: certificate });
const inspectors = {
  plain: new Redis({ port: plain.port, password }),
  TLS: new Redis({ port: secure.port, password, tls: { ca } }),
};
const cleanUps = useCleanUps();
afterAll(async () => {
  for (const client of Object.values(inspectors)) client.disconnect();
  await Promise.all([plain.stop(), secure.stop()]);
  rmSync(folder, { recursive: true });
});

const { port } = plain;
const url = `redis://app:${escaped}@${host}:${port}`;
const secureServer = `app:${escaped}@127.0.0.1:${secure.port}`;

/** Each form, with the server, the database, the interface and the user that it must lead to. */
const ACCEPTED: [form: string, address: Address, landing: string][] = [
  ['a URL', { url }, `plain 0 ${host} app`],
  ['a URL object', { url: new URL(`${url}/1`) }, `plain 1 ${host} app`],
  ['white space around a URL', { url: ` ${url}/1\n` }, `plain 1 ${host} app`],
  ['white space around a socket', { url: ` ${path}\n`, options: login }, `plain 0 ${path} app`],
  ['?db=', { url: `${url}?db=3` }, `plain 3 ${host} app`],
  ['?family=', { url: `${url}/2?family=0` }, `plain 2 ${host} app`],
  ['the same database three times', { url: `${url}/3?db=3`, options: { db: 3 } }, `plain 3 ${host} app`],
  ['a password alone', { url: `redis://:${escaped}@${host}:${port}` }, `plain 0 ${host} default`],
  [
    'a URL that options complete',
    { url: `redis://${host}`, options: { port, db: 2, ...login } },
    `plain 2 ${host} app`,
  ],
  ['a user in the URL only', { url: `redis://app@${host}:${port}`, options: { password } }, `plain 0 ${host} app`],
  [
    'a URL beside unset variables',
    { url, options: { host: undefined, password: '', db: null, tls: '', ssl: false } },
    `plain 0 ${host} app`,
  ],
  ['options alone', { options: { host, port, db: 3, ...login } }, `plain 3 ${host} app`],
  ['strings', { options: { host, port: `${port}`, db: '1', username: '', password } }, `plain 1 ${host} default`],
  [
    'the settings of BullMQ',
    { options: { host, port, password, maxRetriesPerRequest: null } },
    `plain 0 ${host} default`,
  ],
  ['a Unix socket', { url: `unix://app:${escaped}@${path}?db=2` }, `plain 2 ${path} app`],
  ['the path of a socket', { url: `${path}?db=1`, options: login }, `plain 1 ${path} app`],
  ['rediss://', { url: `rediss://${secureServer}/1`, options: { tls: { ca } } }, 'TLS 1 127.0.0.1 app'],
  ['REDISS://', { url: `REDISS://${secureServer}`, options: { tls: { ca } } }, 'TLS 0 127.0.0.1 app'],
  ['redis:// with tls', { url: `redis://${secureServer}`, options: { tls: { ca } } }, 'TLS 0 127.0.0.1 app'],
  [
    'options with tls',
    { options: { host: '127.0.0.1', port: secure.port, password, tls: { ca, port: secure.port } } },
    'TLS 0 127.0.0.1 default',
  ],
];

/** Each form, with a part of its error. */
const REFUSED: [form: string, address: Address, message: string][] = [
  ['database', { url, options: { database: 2 } }, 'Write options.db'],
  ['socket', { url, options: { socket: { tls: true } } }, 'Write host, port and tls directly in options'],
  ['a second URL', { url, options: { url: `${url}/1` } }, 'options.url does not mean the same'],
  ['path', { url, options: { path } }, "such as 'unix:///"],
  ['keyPrefix', { url, options: { keyPrefix: 'shop:' } }, 'Pass a client that has it'],
  ['sentinels', { url, options: { name: 'main', sentinels: [{ host, port }] } }, 'Pass a client'],
  ['credentialsProvider', { url, options: { credentialsProvider: {} } }, 'Pass a client'],
  ['?keyPrefix=', { url: `${url}?keyPrefix=shop:` }, 'Remove it, which keeps'],
  ['?tls=', { url: `${url}?tls=true` }, 'rediss:// for TLS'],
  ['?password=', { url: `redis://${host}?password=${escaped}` }, 'the query parameter password'],
  ['?ssl_cert_reqs=', { url: `${url}?ssl_cert_reqs=required` }, 'the query parameter ssl_cert_reqs'],
  ['?DB=', { url: `${url}?DB=1` }, 'the query parameter DB'],
  ['?sentinelMasterId=', { url: `${url}?sentinelMasterId=main` }, 'pass a client for Sentinel or Cluster'],
  ['an unknown parameter', { url: `${url}?hunter2=1` }, 'only the query parameters db'],
  ['a fragment', { url: `${url}#hunter2` }, "has a '#'"],
  ['a parameter of a socket', { url: `unix://${path}?password=hunter2` }, 'with no other query parameter'],
  ['quotes', { url: `"${url}"` }, 'has a quotation mark'],
  ['valkey://', { url: url.replace('redis', 'valkey') }, "begins with 'valkey://'. Write 'redis://'"],
  ['valkeys://', { url: url.replace('redis', 'valkeys') }, "Write 'rediss://'"],
  ['redis+tls://', { url: url.replace('redis', 'redis+tls') }, "Write 'rediss://'"],
  ['redis+sentinel://', { url: url.replace('redis', 'redis+sentinel') }, 'For Sentinel or Cluster, pass a client'],
  ['escaped credentials', { url: 'redis://app%3Ahunter2%40cache' }, "has a '%' in its host"],
  ...[
    'ssl',
    'TLS',
    'useTls',
    'ca',
    'user',
    'auth_pass',
    'Password',
    'dbIndex',
    'namespace',
    'hostname',
    'rootNodes',
  ].map((name): [string, Address, string] => [
    name,
    { url, options: { [name]: 'hunter2' } },
    `ignore options.${name}.`,
  ]),
  ['a password that is read as a query', { url: 'redis://app:123?hunter2@cache' }, "%3F for '?'"],
  ['?db= without a number', { url: `${url}?db=` }, 'db (a number)'],
  ['?db= twice', { url: `${url}?db=1&db=2` }, 'repeats a query parameter'],
  ['two databases in a URL', { url: `${url}/1?db=2` }, 'names two databases'],
  ['another database', { url: `${url}/0`, options: { db: 2 } }, 'options.db contradicts url'],
  ['another host', { url, options: { host: 'cache' } }, 'options.host contradicts url'],
  ['another port', { url, options: { port: 6380 } }, 'options.port contradicts url'],
  ['another user', { url, options: { username: 'admin' } }, 'options.username contradicts url'],
  ['another password', { url, options: { password: 'hunter22' } }, 'options.password contradicts url'],
  ['another host in tls', { url, options: { tls: { host: 'cache' } } }, 'options.tls.host contradicts url'],
  [
    'rediss:// without tls',
    { url: `rediss://${secureServer}`, options: { tls: false } },
    'options.tls contradicts url',
  ],
  ['a socket and a host', { url: path, options: { host } }, 'is a Unix socket'],
  ['a profile of ioredis', { url, options: { tls: { profile: 'RedisCloudFixed' } } }, 'options.tls.profile'],
  ['tls as a string', { url, options: { tls: 'false' } }, 'options.tls is a string'],
  ['a database that is no number', { url, options: { db: NaN } }, 'options.db is NaN'],
  ['a port that is no number', { url, options: { port: NaN } }, 'options.port is NaN'],
  ['the port 0', { url: 'redis://cache:0' }, 'has the port 0'],
  ['a password that is no string', { url: 'redis://cache', options: { password: ['hunter2'] } }, 'must be a string'],
  ['a user without a password', { url: 'redis://hunter2@cache' }, 'a user name but no password'],
  ['an unescaped %', { url: 'redis://:hunter2%@cache' }, 'Write it as %25'],
  ['credentials in the host', { options: { host: 'app:hunter2@cache' } }, "options.host contains '@'"],
  [
    "Azure's connection string as the host",
    { options: { host: 'cache:6380,password=hunter2' } },
    'must be a host name',
  ],
  ["Azure's connection string in a URL", { url: 'redis://cache,password=hunter2,ssl=True' }, "'=' in its host"],
];

/** Describes every place that has the lock, and the connections that use it. */
async function landingsOf(key: string): Promise<string[]> {
  const landings = new Set<string>();
  for (const [server, client] of Object.entries(inspectors)) {
    for (const db of DATABASES) {
      await client.select(db);
      if ((await client.exists(`{lock::${key}}`)) === 0) continue;
      const connections = String(await client.client('LIST')).matchAll(/ laddr=(\S+):\d+ .* cmd=eval.* user=(\w+)/g);
      for (const [, local, user] of connections) landings.add(`${server} ${db} ${local} ${user}`);
    }
  }
  return [...landings];
}

describe.each(LIBRARIES)('if only %s is installed', (library) => {
  async function open(address: Address) {
    const store = redisStore({ client: await clientOfAddress(library, address), ...patient });
    cleanUps.push(() => store.close());
    await store.open();
    return store;
  }

  it.each(ACCEPTED)('%s leads to the same place', async (_form, address, landing) => {
    const key = randomUUID();
    await take(await open(address), key);
    expect(await landingsOf(key)).toEqual([landing]);
  });

  it.each<[string, Address]>([
    ['a database that the server lacks', { url: `${url}/99` }],
    ['a wrong password', { url: `redis://app:hunter22@${host}:${port}` }],
  ])('%s fails the start-up', async (_form, address) => {
    const error = await open(address).catch((reason: unknown) => reason);
    expect(error).toMatchObject({ name: 'LockStoreError' });
    expect(inspect(error, { depth: 20, showHidden: true })).not.toContain('hunter2');
  });

  if (process.platform !== 'linux') return;

  it('an idle TLS connection sends a keep-alive within 10 s', async () => {
    const proxy = await TcpProxy.start(secure.port);
    cleanUps.push(() => proxy.stop());
    await open({ url: `rediss://app:${escaped}@127.0.0.1:${proxy.port}`, options: { tls: { ca } } });
    // Until its last packet is acknowledged, a socket shows the retransmission timer.
    await until(() => keepAlivesTo(proxy.port).every((seconds) => seconds <= 10), 5_000);
    expect(keepAlivesTo(proxy.port)).not.toHaveLength(0);
  });
});

// 0.1.0 ignored these options, so its instances lock at the URL, under the default prefix.
it.each(['namespace', 'prefix', 'dbIndex', 'hostname', 'rootNodes', 'masterName'])(
  'the first remedy for options.%s keeps the place of the locks, and the next says that it moves them',
  (name) => {
    expect(() => redisStore({ url, options: { [name]: 'shop' } })).toThrow(
      new RegExp(`options\\.${name}\\. Remove it, which keeps .* does not exclude .*"Changing the store"`),
    );
  },
);

it.each(['ssl', 'auth_pass'])('no remedy for options.%s is to remove it', (name) => {
  expect(() => redisStore({ url, options: { [name]: 'yes' } })).toThrow(`options.${name}. Write redis`);
});

// No client has been loaded when these are refused.
describe.each(REFUSED)('%s', (_, address, message) => {
  it('is refused by every Redis store, with the form that works and without the password', () => {
    const { url: node, options } = address;
    const creations = [
      () => redisStore(address),
      () => redisRecords(address),
      ...(node === undefined ? [] : [() => redlockStore({ urls: [node], options: { ...options } })]),
    ];
    for (const create of creations) {
      expect(create).toThrow(expect.objectContaining({ code: 'LOCK_OPTIONS' }));
      expect(create).toThrow(message);
      expect(create).not.toThrow('hunter2');
    }
  });
});

it.each([
  ['redisStore', () => locks(redisStore({ options: { host, port, db: 3, ...login }, ...patient }))],
  ['redisRecords', () => records(redisRecords({ options: { host, port, db: 3, ...login }, ...patient }))],
  ['redlockStore', () => locks(redlockStore({ urls: [`${url}?db=3`], nodeTimeout: '10s' }))],
])('%s creates its client from the address', async (_, create) => {
  const feature = create();
  cleanUps.push(() => feature.close());
  await startAndUse(feature);
  expect(await inspectors.plain.client('LIST')).toMatch(/laddr=127\.0\.0\.2:.* db=3 .*user=app/);
});
