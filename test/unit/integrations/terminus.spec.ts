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
  const failure = (terminus: object) => failureForTerminus10('locks', result, async () => terminus);
  expect(await failure({ HealthCheckError })).toMatchObject({ message: 'locks is down', causes: result });
  // Terminus 11 exports both, and 12 only the service.
  expect(await failure({ HealthCheckError, HealthIndicatorService: class {} })).toBeUndefined();
  expect(await failure({ HealthIndicatorService: class {} })).toBeUndefined();
  expect(await failure({})).toBeUndefined();
  expect(await failureForTerminus10('locks', result)).toBeUndefined();
});
