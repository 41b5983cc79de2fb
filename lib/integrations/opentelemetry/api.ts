import { loadPackage, optionalPackage, type OptionalPackage } from '../../core/load-package.js';

/** The type of `@opentelemetry/api`, an optional peer that is imported on first use. */
export type OpenTelemetryApi = typeof import('@opentelemetry/api');

const installed = optionalPackage(
  '@opentelemetry/api',
  'metrics',
  async (rethrow) => {
    try {
      return await import('@opentelemetry/api');
    } catch (error) {
      return rethrow(error);
    }
  },
  { version: '1.4', exports: 'metrics' },
);

/** @throws LockOptionsError when it is not installed, or cannot be loaded */
export function loadApi(library: OptionalPackage = installed): Promise<OpenTelemetryApi> {
  return loadPackage(
    'openTelemetry()',
    library,
    'install @opentelemetry/api and an OpenTelemetry SDK with an exporter.',
  );
}
