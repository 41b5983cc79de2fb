import { createRequire } from 'node:module';

const { default: advisoryLock } = createRequire(import.meta.url)('advisory-lock');

/** It opens a connection for each lock, and closes it after that. */
export default async function ({ postgresUrl }) {
  const lockOf = advisoryLock(postgresUrl);
  return { withLock: (key, body) => lockOf(key).withLock(body), close: async () => undefined };
}
