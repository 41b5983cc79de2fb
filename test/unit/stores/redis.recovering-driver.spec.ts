import { expect, it, jest } from '@jest/globals';
import { systemClock } from '../../../lib/core/contract/index.js';
import { RecoveringDriver } from '../../../lib/stores/redis-client/recovering.driver.js';
import type { RedisDriver } from '../../../lib/stores/redis-client/redis.driver.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const READONLY = new Error("READONLY You can't write against a read only replica.");

/** A connection that replies to PING after `latency` ms. */
function connection(latency: number) {
  const command = () => (latency === Infinity ? new Promise(() => undefined) : elapse(latency, 'PONG'));
  return { owned: true, ordered: true, ready: true, masters: async () => [{ command }], destroy: jest.fn() };
}

/** Creates a driver whose connections have the given latencies, in order. */
function setUp(...latencies: number[]) {
  const connections: ReturnType<typeof connection>[] = [];
  const create = (): RedisDriver => {
    connections.push(connection(latencies[connections.length] ?? 1));
    return connections.at(-1) as unknown as RedisDriver;
  };
  const driver = new RecoveringDriver(create(), create, { connectTimeout: 1_000 });
  const open = () => connections.map(({ destroy }) => destroy.mock.calls.length === 0);
  return { driver, open };
}

it.each<[string, number[], boolean[]]>([
  ['keeps a connection that replies to PING at once', [10], [true]],
  ['keeps a slow connection that replies before the new one', [500, 500], [true, false]],
  ['replaces a silent connection', [Infinity, 10], [false, true]],
  ['tries again if the new connection is silent too', [Infinity, Infinity, 10], [false, false, true]],
])('after a timeout, %s', async (_, latencies, expected) => {
  const { driver, open } = setUp(...latencies);
  driver.reportTimeout();
  await elapse(10_000);
  expect(open()).toEqual(expected);
});

it('replaces a connection once for all READONLY errors of its requests', async () => {
  const { driver, open } = setUp();
  const start = systemClock.now();
  driver.reportError(READONLY, start);
  driver.reportError(READONLY, start);
  await elapse(1_000);
  driver.reportError(READONLY, start);
  await elapse(1_000);
  expect(open()).toEqual([false, true]);
});

it('leaves no connection when it is destroyed during a replacement', async () => {
  const { driver, open } = setUp(Infinity, Infinity);
  driver.reportTimeout();
  await elapse(500);
  driver.destroy();
  await elapse(10_000);
  expect(open()).toEqual([false, false]);
});
