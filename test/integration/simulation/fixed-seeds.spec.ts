import { describe, it } from '@jest/globals';
import { expectSeedsToPass } from '../../support/simulate.js';

describe('the simulation', () => {
  it('finds no violation in the fixed seeds', () => {
    expectSeedsToPass('locks', 800);
  });

  it('finds no violation in the fixed seeds of the leader workload', () => {
    expectSeedsToPass('leaders', 200);
  });

  it('neither misses nor repeats any of 10,000 ticks of a job', () => {
    expectSeedsToPass('jobs', 400);
  });

  it('finds no violation in the fixed seeds of the durable job workload', () => {
    expectSeedsToPass('durable-jobs', 400);
  });

  it('finds no violation in the fixed seeds of the idempotency workload', () => {
    expectSeedsToPass('idempotency', 300);
  });

  it('finds no violation in the fixed seeds of the detach workload', () => {
    expectSeedsToPass('detach', 300);
  });

  it('finds no violation in the fixed seeds of the transaction workload', () => {
    expectSeedsToPass('transactions', 400);
  });

  it('keeps an overloaded key at its capacity, in the fixed seeds of the overload workload', () => {
    expectSeedsToPass('overload', 60);
  });
});
