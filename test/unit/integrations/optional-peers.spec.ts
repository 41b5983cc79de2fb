import { expect, it } from '@jest/globals';
import { codeOf } from '../../../lib/core/errors/index.js';
import { LockShutdownError, LockUnavailableError } from '../../../lib/index.js';
import { failureOf } from '../../../lib/integrations/opentelemetry/lock-spans.js';
import { failureForTerminus10 } from '../../../lib/integrations/terminus/lock-health-indicator.js';

it('throws for a store that is down only with Terminus 10', async () => {
  class HealthCheckError extends Error {
    constructor(
      message: string,
      readonly causes: object,
    ) {
      super(message);
    }
  }
  const result = { locks: { status: 'down' } };
  const failure = (terminus: object) => failureForTerminus10('locks', result, async () => terminus);
  expect(await failure({ HealthCheckError })).toMatchObject({ message: 'locks is down', causes: result });
  // Terminus 11 exports both, and 12 only the service.
  expect(await failure({ HealthCheckError, HealthIndicatorService: class {} })).toBeUndefined();
  expect(await failure({ HealthIndicatorService: class {} })).toBeUndefined();
  expect(await failureForTerminus10('locks', result, async () => ({}))).toBeUndefined();
  expect(await failureForTerminus10('locks', result)).toBeUndefined();
});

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

it('accepts only single identifiers as error codes', () => {
  expect(codeOf({ code: '57P01' })).toBe('57P01');
  expect(codeOf({ code: 'LOCK_UNAVAILABLE', cause: { code: 'ETIMEDOUT' } })).toBe('ETIMEDOUT');
  for (const cause of [undefined, null, 'ETIMEDOUT', { code: 14 }, { code: 'order:7' }, { code: 'x' }]) {
    expect(codeOf(cause)).toBeUndefined();
  }
  const circle: { code?: string; cause?: unknown } = {};
  circle.cause = circle;
  expect(codeOf(circle)).toBeUndefined();
});
