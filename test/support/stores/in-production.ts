import { jest } from '@jest/globals';

/** Replaces Jest's `NODE_ENV=test`, under which an unsafe server is only warned of, until `cleanUps` run. */
export function inProduction(cleanUps: { push(cleanUp: () => unknown): unknown }): void {
  const env = jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: 'production' });
  cleanUps.push(() => env.restore());
}
