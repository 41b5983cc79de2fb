import { afterEach, expect, it, jest } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';

// As with `fakeTimers: { enableGlobally: true }`, the fakes are installed before the package is loaded.
jest.useFakeTimers();
const { hold, opened, useSqliteFile } = await import('./sqlite-fixture.js');
jest.useRealTimers();

useSqliteFile();
afterEach(() => void jest.useRealTimers());

it('a lease expires in real time, and not when fake timers advance', async () => {
  const store = await opened();
  await hold(store, 'short', { ttl: 50 });
  await sleep(100);
  expect(await store.inspect('short')).toBeUndefined();

  await hold(store, 'long', { ttl: 60_000 });
  jest.useFakeTimers();
  jest.advanceTimersByTime(365 * 86_400_000);
  expect(await store.inspect('long')).toBeDefined();
});
