import { expect, it } from '@jest/globals';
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
  const failure = (terminus: object) => failureForTerminus10(terminus, 'locks', result);
  expect(failure({ HealthCheckError })).toMatchObject({ message: 'locks is down', causes: result });
  // Terminus 11 exports both, and 12 only the service.
  expect(failure({ HealthCheckError, HealthIndicatorService: class {} })).toBeUndefined();
  expect(failure({ HealthIndicatorService: class {} })).toBeUndefined();
  expect(failure({})).toBeUndefined();
  expect(failure(await import('@nestjs/terminus'))).toBeUndefined();
});
