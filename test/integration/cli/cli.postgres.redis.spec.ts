import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { postgresStore } from '../../../lib/stores/sql/postgres/index.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { serverStarter, storeOpener, useCleanUps } from '../../support/clean-ups.js';
import { cliOutput } from '../../support/cli.js';
import { take } from '../../support/stores/requests.js';

const cleanUps = useCleanUps();
const [started, opened] = [serverStarter(cleanUps), storeOpener(cleanUps)];
beforeEach(() => void jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: 'production' }));
afterEach(() => void jest.restoreAllMocks());

const failure = (text: string, code = 2) => ({
  code,
  [code === 2 ? 'stderr' : 'stdout']: expect.stringContaining(text),
});

it('works on a Redis that evicts, with the names that redis-cli shows', async () => {
  const { url } = await started(
    RedisServer.start({ args: ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru'] }),
  );
  await take(await opened(redisStore({ url, prefix: 'shop', allowDataLoss: true })), 'order:1', { ttl: 600_000 });
  const run = (...args: string[]) => cliOutput(...args, '--url', url, '--options', '{"prefix":"shop"}');

  for (const prefix of ['order:*', '{shop::order:1}', 'shop:order:*'])
    expect(await run('list', prefix)).toMatch(/^order:1 /m);
  await expect(run('release', 'shop:order:1', '--yes')).rejects.toMatchObject(failure('"order:1" is held'));
  await expect(run('record', 'refund:7')).rejects.toMatchObject(failure('No record of "refund:7"', 1));
  expect(await run('release', 'order:1', '--yes')).toContain('was released');
});

it('reads no other schema than the URL names, on a PostgreSQL without fsync', async () => {
  const server = await started(PostgresServer.start());
  for (const statement of ['CREATE SCHEMA other', 'ALTER SYSTEM SET fsync = off', 'SELECT pg_reload_conf()'])
    await server.query(statement);
  const url = `${server.url}?schema=other`;
  for (const schema of ['public', 'other'])
    await take(await opened(postgresStore({ connection: url, schema, allowDataLoss: true })), `in:${schema}`, {
      ttl: 600_000,
    });

  await expect(cliOutput('list', '--url', url)).rejects.toMatchObject(
    failure(`selects 'public'. Pass the schema of the application's start-up log: --options '{"schema":"NAME"}'.\n`),
  );
  expect(await cliOutput('list', '--url', url, '--options', '{"schema":"other"}')).toMatch(/^KEY .*\nin:other .*\n$/);
});

it('shows each key so that it cannot be taken for another', async () => {
  const { url } = await started(PostgresServer.start());
  const store = await opened(postgresStore({ connection: url, allowDataLoss: true }));
  const [long, whole] = ['cut:'.padEnd(1_500, 'x'), 'whole:'.padEnd(1_000, 'x')];
  for (const key of ['user:bob', 'user:bob ', long, whole]) await take(store, key, { ttl: 600_000 });
  const run = (...args: string[]) => cliOutput(...args, '--url', url);

  const keys = (await run('list')).split('\n').map((line) => line.split(/ {2}/)[0]);
  expect(keys).toEqual(['KEY', `${long.slice(0, 1_000)} (incomplete)`, 'user:bob', '"user:bob "', whole, '']);
  const listed = JSON.parse(await run('list', '--json')) as { isPartial?: true }[];
  expect(listed.map(({ isPartial }) => isPartial)).toEqual([true, undefined, undefined, undefined]);
  expect(await run('release', long, '--yes')).toContain('was released');

  await expect(run('release', '"user:bob "', '--yes')).rejects.toMatchObject(failure('not the JSON string'));
  expect(await run('release', 'user:bob ', '--yes')).toBe('"user:bob " was released.\n');
  expect(await store.inspect('user:bob')).toBeDefined();
});
