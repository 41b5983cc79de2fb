import lockfile from 'proper-lockfile';
import { POLL, TTL } from './settings.mjs';

/** A folder beside the file that is locked: for the processes of one host. */
export default async function ({ sqliteFile }) {
  // For ever: each attempt that is counted would be planned beforehand.
  const retries = { forever: true, retries: 1, factor: 1, minTimeout: POLL, maxTimeout: POLL };
  return {
    async withLock(key, body) {
      const release = await lockfile.lock(`${sqliteFile}-${encodeURIComponent(key)}`, {
        realpath: false,
        stale: TTL,
        retries,
      });
      try {
        return await body();
      } finally {
        await release();
      }
    },
    close: async () => undefined,
  };
}
