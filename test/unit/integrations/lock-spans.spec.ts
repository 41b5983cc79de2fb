import { expect, it } from '@jest/globals';
import { LockShutdownError, LockUnavailableError } from '../../../lib/index.js';
import { failureOf } from '../../../lib/integrations/opentelemetry/lock-spans.js';

it('exports only the type of an error and the code of its cause', () => {
  const cause = new Error('denied for "order:7"', { cause: Object.assign(new Error(), { code: 'ECONNREFUSED' }) });
  expect(failureOf(new LockUnavailableError('"order:7" was not locked', { key: 'order:7', cause }))).toEqual({
    outcome: 'unavailable',
    error: {
      name: 'LockUnavailableError',
      code: 'LOCK_UNAVAILABLE',
      message: 'the store did not respond (ECONNREFUSED)',
    },
  });
  expect(failureOf(new LockUnavailableError('gone')).error?.message).toBe('the store did not respond');
  for (const reason of [new LockShutdownError('order:7'), new Error('left'), undefined]) {
    expect(failureOf(reason)).toEqual({ outcome: 'refused' });
  }
});
