import { describe, expect, it } from '@jest/globals';
import { PendingWithdrawals } from '../../../lib/stores/redis/redlock/redlock-node.js';
import { until } from '../../support/time.js';

describe('pending withdrawals', () => {
  const withdrawal = (owner: string, round = 0) => ({ key: 'k', owner, round });

  it('are deduplicated by owner, and retried until the node confirms them', async () => {
    const sent: string[] = [];
    let away = true;
    const pending = new PendingWithdrawals(async ({ owner }) => {
      if (away) throw new Error('away');
      sent.push(owner);
    });
    for (const owner of ['a', 'b', 'a']) pending.enqueue(withdrawal(owner));
    expect(pending.size).toBe(2);
    await pending.flush();
    expect(sent).toEqual([]);
    away = false;
    await until(() => pending.size === 0);
    expect(sent.sort()).toEqual(['a', 'b']);
    pending.close();
  });

  it('are limited to 10,000', () => {
    const pending = new PendingWithdrawals(async () => undefined);
    for (let index = 0; index < 12_000; index += 1) pending.enqueue(withdrawal(`owner ${index}`));
    expect(pending.size).toBe(10_000);
    pending.close();
    expect(pending.size).toBe(0);
  });
});
