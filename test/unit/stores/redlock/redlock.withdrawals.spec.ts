import { describe, expect, it } from '@jest/globals';
import { PendingWithdrawals } from '../../../../lib/stores/redis/redlock/redlock-withdrawals.js';
import { until } from '../../../support/time.js';
import { useVirtualTime } from '../../../support/virtual-time.js';

useVirtualTime();

describe('pending withdrawals', () => {
  const withdrawal = (owner: string) => ({ key: 'k', owner, round: 0 });

  it('are deduplicated by owner, and retried until the node confirms them', async () => {
    const sent: string[] = [];
    const pending = new PendingWithdrawals(async ({ owner }) => {
      if (sent.push(owner) <= 2) throw new Error('unreachable');
    });
    for (const owner of ['a', 'b', 'a']) pending.enqueue(withdrawal(owner));
    await until(() => sent.length >= 4);
    expect(sent.sort()).toEqual(['a', 'a', 'b', 'b']);
  });

  it('are limited to the latest 10,000', async () => {
    const sent: string[] = [];
    const pending = new PendingWithdrawals(async ({ owner }) => sent.push(owner));
    for (let index = 1; index <= 12_000; index += 1) pending.enqueue(withdrawal(String(index)));
    await until(() => sent.includes('12000'));
    expect(sent).toHaveLength(10_000);
  });
});
