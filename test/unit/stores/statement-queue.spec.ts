import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { StatementQueue } from '../../../lib/stores/sql/table/statement-queue.js';

const MAX_SILENCE = 4_000;

let now = 0;
let inFlight: { resolve(value: string): void; reject(error: Error): void }[];

beforeEach(() => {
  inFlight = [];
  jest.spyOn(performance, 'now').mockImplementation(() => now);
});
afterEach(() => void jest.restoreAllMocks());

/** Queues statements. The returned array shows the outcome of each, once it has one. */
function submit(queue: StatementQueue, count: number): string[] {
  const outcomes = Array.from({ length: count }, () => 'pending');
  outcomes.forEach((_, index) => {
    queue
      .run(() => new Promise<string>((resolve, reject) => inFlight.push({ resolve, reject })))
      .then(
        (result) => (outcomes[index] = result),
        (error: unknown) => (outcomes[index] = (error as Error).message),
      );
  });
  return outcomes;
}

/** Ends the oldest statement in flight after `elapsed` ms. */
async function settle(elapsed: number, outcome: string | Error): Promise<void> {
  now += elapsed;
  const statement = inFlight.shift()!;
  if (outcome instanceof Error) statement.reject(outcome);
  else statement.resolve(outcome);
  await new Promise(setImmediate);
}

it('runs one statement per connection, in order, however long the backlog takes', async () => {
  const queue = new StatementQueue(2, MAX_SILENCE);
  const outcomes = submit(queue, 4);
  expect(inFlight).toHaveLength(2);

  for (const result of ['a', 'b', 'c', 'd']) await settle(MAX_SILENCE, result);

  expect(outcomes).toEqual(['a', 'b', 'c', 'd']);
  expect(queue.isIdle).toBe(true);
});

it('keeps the backlog when one statement fails while others succeed', async () => {
  const outcomes = submit(new StatementQueue(1, MAX_SILENCE), 4);

  await settle(1, new Error('bad key'));
  await settle(MAX_SILENCE, 'ok');
  await settle(1_000, new Error('blocked key'));
  await settle(1, 'ok');

  expect(outcomes).toEqual(['bad key', 'ok', 'blocked key', 'ok']);
});

it('fails the statements that have waited through an outage, and sends newer ones', async () => {
  const queue = new StatementQueue(1, MAX_SILENCE);
  const old = submit(queue, 3);
  now += MAX_SILENCE;
  const recent = submit(queue, 1);

  await settle(0, new Error('no reply'));
  await settle(1, 'ok');

  expect(old).toEqual(['no reply', 'no reply', 'no reply']);
  expect(recent).toEqual(['ok']);
});
