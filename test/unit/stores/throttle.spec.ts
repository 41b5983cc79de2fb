import { expect, test } from '@jest/globals';
import { Throttle } from '../../../lib/stores/common/throttle.js';
import { nextTurn } from '../../support/time.js';

/** Starts `count` requests on a throttle that admits two. */
function start(count: number) {
  const throttle = new Throttle(2);
  const sent: number[] = [];
  const requests = Array.from({ length: count }, (_, index) => {
    const controller = new AbortController();
    let settle!: (error?: unknown) => void;
    const reply = new Promise<string>(
      (resolve, reject) => (settle = (error) => (error ? reject(error as Error) : resolve('done'))),
    );
    const outcome = throttle.run(controller.signal, () => (sent.push(index), reply)).catch((error: unknown) => error);
    return { controller, settle, outcome };
  });
  return { throttle, sent, requests };
}

test('sends the newest queued request whose caller still waits', async () => {
  const { sent, requests } = start(5);
  requests[4]!.controller.abort('gone');
  expect(await requests[4]!.outcome).toBe('gone');
  expect(sent).toEqual([0, 1]);
  requests[0]!.settle();
  await nextTurn();
  expect(sent).toEqual([0, 1, 3]);
});

test('fails the queued requests with the first failure, and keeps its capacity', async () => {
  const { throttle, sent, requests } = start(4);
  const failure = new Error('no reply');
  requests[0]!.settle(failure);
  expect(await Promise.all([requests[2]!.outcome, requests[3]!.outcome])).toEqual([failure, failure]);
  expect(sent).toEqual([0, 1]);
  expect(await throttle.run(new AbortController().signal, async () => 'sent')).toBe('sent');
});

test("does not fail them with another caller's cancellation", async () => {
  const { sent, requests } = start(3);
  requests[0]!.controller.abort('gone');
  requests[0]!.settle('gone');
  await nextTurn();
  expect(sent).toEqual([0, 1, 2]);
});
