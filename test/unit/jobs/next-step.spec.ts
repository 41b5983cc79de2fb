// The steps of a durable job alone, without a store or a clock.
import { expect, it } from '@jest/globals';
import * as fc from 'fast-check';
import type { Cursor } from '../../../lib/jobs/durable/cursor.js';
import { afterFailure, nextStep } from '../../../lib/jobs/durable/next-step.js';
import { intervalTimetable } from '../../../lib/jobs/timetable/tick.js';

const PERIOD = 1_000;

it('starts or drops each tick once and in order, and none that is too old, whenever it is asked', async () => {
  const plans = fc.record({
    catchUp: fc.constantFrom(1_000, 4_500, 600_000),
    coalesce: fc.boolean(),
    // The time until a call, and until each of its steps, and whether a run then fails.
    moments: fc.array(fc.record({ wait: fc.constantFrom(0, 300, 1_000, 7_000), fails: fc.boolean() }), {
      minLength: 9,
    }),
  });
  const property = fc.property(plans, ({ catchUp, coalesce, moments }) => {
    const durable = { catchUp, coalesce, retries: 1, retryDelay: () => 500, maxRetryDelay: 500 };
    const job = { durable, onOneInstance: { maxDelay: 1_000, maxClockSkew: 0 } };
    const timetable = intervalTimetable(PERIOD, () => true);
    let cursor: Cursor = { tick: 0, attempt: 0, state: 'new', instance: '', next: PERIOD, window: PERIOD, catchUp };
    let [now, horizon] = [0, 0];
    const handled: number[] = [];
    for (const { wait, fails } of moments) {
      now += wait;
      const step = nextStep(cursor, { job, timetable, now, horizon, fired: [], unclaimed: [] });
      if (step.action === 'end') {
        expect(handled.at(-1) ?? 0).toBe(horizon - (horizon % PERIOD));
        horizon = now;
        continue;
      }
      const { tick, attempt } = step.cursor;
      const overdue = now - (cursor.state === 'retrying' ? cursor.retryAt! : tick + PERIOD);
      expect([step.action, overdue > catchUp]).toEqual([expect.any(String), step.action === 'drop']);
      if (cursor.state !== 'retrying') handled.push(...(step.action === 'drop' ? step.ticks : [tick]));
      if (step.action === 'drop') cursor = step.cursor;
      else if (fails) cursor = afterFailure(step.cursor, attempt === 1 ? now + 500 : undefined);
      else cursor = { ...step.cursor, state: 'succeeded' };
    }
    expect(handled).toEqual(
      coalesce ? [...new Set(handled)].sort((a, b) => a - b) : handled.map((_, index) => (index + 1) * PERIOD),
    );
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});
