import { expect, it } from '@jest/globals';
import { lockKey } from '../../../lib/index.js';

it('a Temporal value gives the key of its ISO text', () => {
  expect(lockKey`report:${Temporal.PlainDate.from('20270108')}`).toBe('report:2027-01-08');
  expect(lockKey`slot:${Temporal.PlainTime.from('10:30')}`).toBe(lockKey`slot:${'10:30:00'}`);
});

it('an instant is one key in every time zone', () => {
  const instant = Temporal.Instant.from('2027-01-08T10:00Z');
  const keys = ['Asia/Tokyo', 'UTC'].map((zone) => lockKey`slot:${instant.toZonedDateTimeISO(zone)}`);
  expect(keys).toEqual([lockKey`slot:${instant}`, lockKey`slot:${'2027-01-08T10:00:00Z'}`]);
});

it('a duration is refused, because PT1H and PT60M would be two keys', () => {
  expect(() => lockKey`window:${Temporal.Duration.from('PT1H') as never}`).toThrow('total(');
});
