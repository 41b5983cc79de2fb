import { describe, expect, it } from '@jest/globals';
import { simulate } from '../../support/simulate.js';

describe('the simulation', () => {
  it('finds no violation in the fixed seeds', () => {
    expect(simulate('--seeds', '800')).toMatchObject({ status: 0, stdout: '800 of 800 seeds passed.\n' });
  });

  it('finds no violation in the fixed seeds of the leader workload', () => {
    expect(simulate('--workload', 'leaders', '--seeds', '200')).toMatchObject({
      status: 0,
      stdout: '200 of 200 seeds passed.\n',
    });
  });

  it('neither misses nor repeats any of 10,000 ticks of a job', () => {
    expect(simulate('--workload', 'jobs', '--seeds', '400')).toMatchObject({
      status: 0,
      stdout: '400 of 400 seeds passed.\n',
    });
  });

  it('finds no violation in the fixed seeds of the idempotency workload', () => {
    expect(simulate('--workload', 'idempotency', '--seeds', '300')).toMatchObject({
      status: 0,
      stdout: '300 of 300 seeds passed.\n',
    });
  });

  it('finds no violation in the fixed seeds of the detach workload', () => {
    expect(simulate('--workload', 'detach', '--seeds', '300')).toMatchObject({
      status: 0,
      stdout: '300 of 300 seeds passed.\n',
    });
  });

  it('keeps an overloaded key at its capacity, in the fixed seeds of the overload workload', () => {
    expect(simulate('--workload', 'overload', '--seeds', '60')).toMatchObject({
      status: 0,
      stdout: '60 of 60 seeds passed.\n',
    });
  });
});
