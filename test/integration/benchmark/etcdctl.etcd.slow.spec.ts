import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { afterAll, expect, test } from '@jest/globals';
import { EtcdServer } from '../../support/servers/etcd-server.js';
import { until } from '../../support/time.js';

const server = await EtcdServer.start();
afterAll(() => server.stop());

/** Processes that were started with the server's address. */
const clients = (): number =>
  readdirSync('/proc').filter((pid) => {
    try {
      return (
        /^\d+$/.test(pid) &&
        readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(`etcdctl\0--endpoints\0${server.url}`)
      );
    } catch {
      return false;
    }
  }).length;

test('a benchmark that fails leaves no process of etcdctl behind', async () => {
  const script = `
    import { etcdctlLock } from './tools/benchmark/contestants/etcd.mjs';
    const { withLock } = await etcdctlLock({ etcdUrl: '${server.url}' });
    // Either call can win, so both keep the lock.
    for (let call = 0; call < 2; call += 1) withLock('k', () => new Promise(() => undefined)).catch(() => undefined);
    process.stdin.resume().once('end', () => {
      throw new Error('the benchmark fails');
    });`;
  const benchmark = spawn(process.execPath, ['--input-type=module', '-e', script], {
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  const closed = once(benchmark, 'close');
  const printed = text(benchmark.stderr);
  // One has the lock, and the other waits for it.
  let most = 0;
  await until(() => (most = Math.max(most, clients())) === 2 || benchmark.exitCode !== null, 20_000);
  benchmark.stdin.end();
  expect(await printed).toMatch(/^Error: the benchmark fails$/m);
  expect(most).toBe(2);
  await closed;
  expect(clients()).toBe(0);
});
