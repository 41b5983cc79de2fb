import type { ServerUrl } from '../../../core/options/server-url.js';

/** The URL format of a single Redis server. */
export const REDIS_URL: ServerUrl = {
  protocols: ['redis:', 'rediss:'],
  example: 'redis://user:password@host:6379/0, or rediss:// for TLS',
  // Otherwise, the client would send `SELECT NaN` and continue in the wrong database.
  problem: ({ pathname }) =>
    /^(\/\d*)?$/.test(pathname) ? undefined : 'must name the database by its number, such as /0, or omit it',
};
