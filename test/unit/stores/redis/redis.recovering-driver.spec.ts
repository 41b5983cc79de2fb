import { expect, it, jest } from '@jest/globals';
import { systemClock } from '../../../../lib/core/contract/index.js';
import { RecoveringDriver } from '../../../../lib/stores/redis/client/recovering-driver.js';
import type { RedisDriver } from '../../../../lib/stores/redis/client/redis-driver.js';
import { elapse } from '../../../support/time.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const READONLY = new Error("READONLY You can't write against a read only replica.");

/** The time until a connection replies to PING, in ms, or the error with which PING fails. */
type Latency = number | Error;

function connection(latency: Latency) {
  const command = (): Promise<unknown> => {
    if (latency instanceof Error) return Promise.reject(latency);
    return latency === Infinity ? new Promise(() => undefined) : elapse(latency, 'PONG');
  };
  return {
    ordered: true,
    ready: true,
    listen: () => () => undefined,
    masters: async () => [{ command }],
    destroy: jest.fn(),
  };
}

/** Creates a driver whose connections have the given latencies, in order. */
function setUp(...latencies: Latency[]) {
  const connections: ReturnType<typeof connection>[] = [];
  const create = (): RedisDriver => {
    connections.push(connection(latencies[connections.length] ?? 1));
    return connections.at(-1) as unknown as RedisDriver;
  };
  const driver = new RecoveringDriver(create, { connectTimeout: 1_000 });
  const open = () => connections.map(({ destroy }) => destroy.mock.calls.length === 0);
  return { driver, open };
}

it.each<[string, Latency[], boolean[]]>([
  ['keeps a connection that replies to PING at once', [10], [true]],
  ['keeps a slow connection that replies before the new one', [500, 500], [true, false]],
  ['replaces a silent connection', [Infinity, 10], [false, true]],
  ['replaces a connection whose PING times out in the client', [new Error('Command timed out'), 10], [false, true]],
  ['leaves the reconnect to a cluster client whose socket has closed', [new Error('Connection is closed.')], [true]],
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
