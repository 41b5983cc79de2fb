// The runner has installed fake timers before it loads the package. Each runner passes what it has imported.
const { readFileSync } = require('node:fs');

const urls = JSON.parse(readFileSync('urls.json', 'utf8'));

exports.specifyFakeTimers = ({ describe, expect, test }, timers, imports) => {
  const { createLockService, fakeLockService, manualClock, memoryStore, postgresStore, redisStore } = imports;

  describe('while the timers are fake', () => {
    test('a manual clock advances', async () => {
      expect(setImmediate).toHaveProperty('clock');
      const clock = manualClock();
      const locks = fakeLockService({ clock, store: memoryStore({ singleProcess: true, clock }) });
      await locks.acquire('order:7');
      const refusal = locks.acquire('order:7').catch(({ code }) => code);
      await clock.advance(5_000);
      expect(await refusal).toBe('LOCK_CONTENDED');
    });

    test('close() returns when the last call has ended', async () => {
      const locks = await createLockService({ store: memoryStore({ singleProcess: true }), logger: false });
      const lock = await locks.acquire('order:7');
      const closed = locks.close();
      await lock.release();
      await closed;
    });
  });

  test.each([
    ['Redis', () => redisStore({ url: urls.redis, commandTimeout: '10s' })],
    ['PostgreSQL', () => postgresStore({ connection: urls.postgres, commandTimeout: '10s' })],
  ])(
    'after useRealTimers(), %s grants concurrent locks',
    async (_title, createStore) => {
      timers.useRealTimers();
      const locks = await createLockService({ store: createStore(), logger: false });
      const keys = Array.from({ length: 50 }, (_, index) => `order:${process.pid}:${index}`);
      try {
        expect(await Promise.all(keys.map((key) => locks.withLock(key, { wait: '15s' }, () => key)))).toEqual(keys);
      } finally {
        await locks.close();
      }
    },
    30_000,
  );
};
