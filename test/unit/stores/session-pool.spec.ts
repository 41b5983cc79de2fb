import { expect, it, jest } from '@jest/globals';
import type { SqlPool } from '../../../lib/stores/sql/pool/sql-connection.js';
import type { SessionDialect } from '../../../lib/stores/sql/session/session-dialect.js';
import { SessionPool } from '../../../lib/stores/sql/session/session-pool.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

const settings = {
  mode: 'advisory',
  commandTimeout: 1_000,
  connectTimeout: 1_000,
  keepAlive: 5_000,
  maxConnections: 1,
  createTable: true,
};

it('waits for a session that is being returned to the pool and occupies its only connection', async () => {
  let restore: (() => void) | undefined;
  let made = 0;
  const dialect = {
    name: 'postgres',
    shares: true,
    prepare: async () => (made += 1),
    restore: () => new Promise<void>((resolve) => (restore = resolve)),
  } as unknown as SessionDialect;
  const connection = {
    query: async () => ({ rows: [], changes: 0 }),
    verifyPrimary: async () => undefined,
    session: { id: 1, epoch: '1', isDirect: true },
    holdsLocks: false,
    terminated: undefined,
    onEnded: undefined,
    release: () => undefined,
    destroy: () => undefined,
  };
  const pool = {
    address: 'host',
    connect: async () => connection,
    terminated: async () => undefined,
    isReadOnly: () => false,
    close: async () => undefined,
  };
  const sessions = new SessionPool(dialect, pool, settings, () => undefined);
  sessions.free(await sessions.forTry('a'));
  // The session has been idle long enough to be returned.
  while (restore === undefined) await elapse(20);
  const next = Promise.resolve(sessions.forTry('b'));
  let settled = false;
  next.then(
    () => (settled = true),
    () => (settled = true),
  );
  await elapse(10);
  expect([settled, made]).toEqual([false, 1]);
  restore();
  expect((await next).savedSettings).toBe(2);
});

it('leaves the retry of a failed connection attempt to the caller, who may have gone by then', async () => {
  const timedOut = new Error('connect ETIMEDOUT');
  const connect = jest.fn(() => Promise.reject(timedOut));
  const sessions = new SessionPool({} as SessionDialect, { connect } as unknown as SqlPool, settings, () => undefined);

  await expect(sessions.forWait()).rejects.toBe(timedOut);

  expect(connect).toHaveBeenCalledTimes(1);
});
