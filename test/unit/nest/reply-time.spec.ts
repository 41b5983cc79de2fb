import { expect, it } from '@jest/globals';
import { ReplyTime } from '../../../lib/nest/drain/reply-time.js';

/** Returns when a drain ends beside a consumer whose first call ends at 0, with a poll in each millisecond. */
function endBeside({ call, gap }: { call: number; gap: number }): number | undefined {
  const replyTime = new ReplyTime();
  const times = Array.from({ length: 8_000 }, (_, now) => now);
  return times.find((now) => replyTime.hasPassed(now, now % (gap + call) < gap));
}

it.each([
  ['250 ms after the last call', { call: 500, gap: 1_000 }, 250],
  ['in the middle of a gap, after its acknowledgement', { call: 500, gap: 21 }, 521 + 10],
  ['not before 250 ms between short calls', { call: 5, gap: 5 }, 252],
  ['in a gap that only one poll sees', { call: 500, gap: 1 }, 501],
  ['never during a call', { call: 500, gap: 0 }, undefined],
])('a drain ends %s', (_, consumer, end) => {
  expect(endBeside(consumer)).toBe(end);
});
