// Connection settings that a store shares with its bare commands.
import { createRequire } from 'node:module';

/** Splits `redlock:host:port,host:port` into the URLs of the nodes. */
export function redlockUrls({ redlockUrl }) {
  const hosts = redlockUrl.slice('redlock:'.length).split(',');
  return hosts.map((host) => `redis://${host}`);
}

export const zookeeperAddress = ({ zookeeperUrl }) => zookeeperUrl.slice('zookeeper://'.length);

/** Prefers `node:sqlite`, because better-sqlite3 loads only in the version of Node that it was compiled for. */
export const sqliteDriver = () =>
  process.getBuiltinModule('node:sqlite')?.DatabaseSync ?? createRequire(import.meta.url)('better-sqlite3');
