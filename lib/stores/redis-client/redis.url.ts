import type { ServerUrl } from '../../core/options/server-url.js';

/** The URL of one Redis. */
export const REDIS_URL: ServerUrl = {
  protocols: ['redis:', 'rediss:'],
  example: 'redis://user:password@host:6379/0, or rediss:// for TLS',
  // A client would ask the server for the database NaN, and go on in another.
  problem: ({ pathname }) =>
    /^(\/\d*)?$/.test(pathname) ? undefined : 'must name the database by its number, or none',
};
