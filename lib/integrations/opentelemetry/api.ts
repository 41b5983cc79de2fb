import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';

/** The package `@opentelemetry/api`, which this library neither installs nor imports before it is used. */
export type OpenTelemetryApi = typeof import('@opentelemetry/api');

const installed = optionalPackage('@opentelemetry/api', 'metrics', async (rethrow) => {
  try {
    return await import('@opentelemetry/api');
  } catch (error) {
    return rethrow(error);
  }
});

/** @throws LockOptionsError when it is not installed, or cannot be loaded */
export function loadApi(library: OptionalPackage = installed): Promise<OpenTelemetryApi> {
  return loadPackage('openTelemetry()', library, 'install @opentelemetry/api, and an SDK that exports.');
}
