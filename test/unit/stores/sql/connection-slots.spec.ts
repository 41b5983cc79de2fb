import { expect, it } from '@jest/globals';
import { ConnectionSlots, type Priority, type Turn } from '../../../../lib/stores/sql/pool/connection-slots.js';
import { elapse } from '../../../support/time.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

const TIMEOUT = 4_000;

const newSlots = (size: number): ConnectionSlots =>
  new ConnectionSlots(size, { hasIdle: () => true, onShortage() {}, timeoutError: () => new Error('timeout') });

/** Requests a slot. The returned object shows the outcome, once there is one. */
function take(slots: ConnectionSlots, turn: Turn): { state: string } {
  const outcome = { state: 'waiting' };
  slots
    .take(turn, TIMEOUT, async () => (outcome.state = 'taken'))
    .catch((error: unknown) => (outcome.state = (error as Error).message));
  return outcome;
}

it('serves renewals, releases, calls and clean-up in this order, and each kind in the order of arrival', async () => {
  const slots = newSlots(1);
  const served: string[] = [];
  slots.tryTake('call');
  const priorities: Priority[] = ['cleanup', 'call', 'release', 'call', 'renewal'];
  const waits = priorities.map(async (priority, index) => {
    await slots.take({ priority }, TIMEOUT, async () => undefined);
    served.push(`${priority} ${index}`);
    slots.free(priority, true);
  });

  slots.free('call', true);
  await Promise.all(waits);

  expect(served).toEqual(['renewal 4', 'release 2', 'call 1', 'call 3', 'cleanup 0']);
});

it('serves the newest calls under overload, and starves none', async () => {
  const slots = newSlots(1);
  const [, oldest] = [1, 2].map(() => take(slots, { priority: 'call' }));
  await elapse(1_000);
  const newest: string[] = [];

  for (let turn = 0; turn < 10; turn += 1) {
    const arrival = take(slots, { priority: 'call' });
    slots.free('call', true);
    await elapse(1);
    newest.push(arrival.state);
  }

  expect(newest).toEqual([...Array<string>(9).fill('taken'), 'waiting']);
  expect(oldest?.state).toBe('taken');
});

it('ends the wait of a caller that has gone', async () => {
  const slots = newSlots(1);
  const caller = new AbortController();
  const [, gone, next] = [undefined, caller.signal, undefined].map((signal) =>
    take(slots, { priority: 'call', signal }),
  );

  caller.abort();
  await elapse(1);
  expect(gone?.state).toMatch(/still waiting/);

  slots.free('call', true);
  await elapse(1);
  expect(next?.state).toBe('taken');
});

it('keeps half of the slots free of clean-up', () => {
  const slots = newSlots(4);
  const priorities: Priority[] = ['cleanup', 'cleanup', 'cleanup', 'call', 'call', 'call'];

  expect(priorities.map((priority) => slots.tryTake(priority))).toEqual([true, true, false, true, true, false]);
});

it('lets a caller wait for as long as the server replies to others', async () => {
  const slots = newSlots(1);
  const [, , last] = [1, 2, 3].map(() => take(slots, { priority: 'release' }));

  await elapse(TIMEOUT - 100);
  slots.free('call', true);
  await elapse(TIMEOUT - 100);
  expect(last?.state).toBe('waiting');

  await elapse(200);
  expect(last?.state).toBe('timeout');
});

it('does not take a failed statement for a sign of life', async () => {
  const slots = newSlots(1);
  const [, , last] = [1, 2, 3].map(() => take(slots, { priority: 'call' }));

  await elapse(TIMEOUT - 100);
  slots.free('call', false);
  await elapse(200);

  expect(last?.state).toBe('timeout');
});
