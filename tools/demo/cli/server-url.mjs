import { SERVERS } from '../../shared/stores.mjs';

/** Returns the URL of a store's server: `url`, or the one that the environment names, or else that of a new server. */
export async function serverUrl(store, url) {
  const { start, variable } = SERVERS[store];
  const given = url ?? process.env[variable];
  if (given === undefined) return start({ appendOnly: true });
  // A local Redis has neither an append-only file nor a replica, which the demo's durable job needs in production.
  process.env.NODE_ENV ??= 'development';
  return given;
}
