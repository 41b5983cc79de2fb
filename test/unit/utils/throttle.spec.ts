import { describe, expect, test } from '@jest/globals';
import { Throttle } from '../../../lib/utils/throttle.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { Gate, nextTurn } from '../../support/time.js';

/** Starts `count` requests on a throttle that admits two. */
function start(count: number, throttle = new Throttle(2)) {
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

test('admits requests by weight, and one that is above the limit', async () => {
  const [throttle, sent] = [new Throttle(10), [] as number[]];
  const large = new Gate();
  const requests = [25, 4, 4, 4, 4].map((weight, index) =>
    throttle.run(
      undefined,
      () => (sent.push(index), index === 0 ? large.pass() : new Promise(() => undefined)),
      weight,
    ),
  );
  expect(sent).toEqual([0]);
  large.open();
  await requests[0];
  await nextTurn();
  expect(sent).toEqual([0, 4, 3, 2]);
});

describe('an ordered throttle', () => {
  const ordered = () => new Throttle(2, { isOrdered: true });

  /** Replies to all requests, and returns the order in which they were sent. */
  async function finish({ sent, requests }: ReturnType<typeof start>): Promise<number[]> {
    for (const { settle } of requests) settle();
    await nextTurn();
    return sent;
  }

  test.each([
    ['in flight', 0, [0, 1, 4, 3, 2]],
    ['in the queue', 2, [0, 1, 4, 3]],
  ])('sends the newest first after a caller has given up %s, and the next burst in order', async (_, gone, order) => {
    const burst = start(5, ordered());
    burst.requests[gone]!.controller.abort('gone');
    expect(await finish(burst)).toEqual(order);
    expect(await finish(start(5, burst.throttle))).toEqual([0, 1, 2, 3, 4]);
  });

  test.each([1.1, 2, 10])('keeps its rate at %d times its capacity', async (load) => {
    const [roundTrip, wait, duration] = [100, 500, 20_000];
    const capacity = 2 / roundTrip;
    const [fleet, throttle] = [new VirtualFleet(), ordered()];
    let completed = 0;
    while (fleet.clock.now() < duration) {
      const caller = new AbortController();
      fleet.clock.after(wait, () => caller.abort('gone'));
      const reply = throttle.run(caller.signal, () => fleet.sleep(roundTrip));
      fleet.track(reply.then(() => (completed += Number(!caller.signal.aborted))));
      await fleet.clock.advance(Math.round(1 / (load * capacity)));
    }
    expect(completed).toBeGreaterThan(0.8 * capacity * duration);
  });
});
