import { describe, expect, it, jest } from '@jest/globals';
import { createLockService, LockService } from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

useVirtualTime();

describe('createLockService()', () => {
  it('returns a LockService whose store is open, and closes it once when disposed', async () => {
    const store = memoryStore();
    const [open, close] = [jest.spyOn(store, 'open'), jest.spyOn(store, 'close')];
    const locks = await createLockService({ store, logger: false });
    expect(locks).toBeInstanceOf(LockService);
    expect(open).toHaveBeenCalledTimes(1);
    expect(await locks.withLock('key', (lock) => lock.held)).toBe(true);

    await locks[Symbol.asyncDispose]();
    expect(close).toHaveBeenCalledTimes(1);
    await locks.close();
    expect(close).toHaveBeenCalledTimes(1);
    await expect(locks.acquire('key')).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
  });

  it('lets a running callback finish under its lock before it closes', async () => {
    const locks = await createLockService({ store: memoryStore(), shutdownTimeout: '1h', logger: false });
    let closing: Promise<void> | undefined;
    const held = await locks.withLock('key', async (lock) => {
      closing = locks.close();
      await elapse(1_000);
      return lock.held;
    });
    await closing;
    expect(held).toBe(true);
  });

  it('warns if locking is disabled', async () => {
    const warn = jest.fn();
    await using _locks = await createLockService({ enabled: false, logger: { ...silent, warn } });
    expect(warn.mock.calls).toEqual([[expect.stringContaining('enabled: false')]]);
  });

  it('warns of a job that is still running after shutdownTimeout', async () => {
    const warn = jest.fn();
    const locks = await createLockService({ store: memoryStore(), logger: { ...silent, warn } });
    const run = locks.runJob('report', { tick: new Date() }, () => elapse(60_000));
    await elapse(1);
    await locks.close();
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('did not wait for the end of the job "report"'));
    await run;
  });

  it('releases a lock that is still held after shutdownTimeout', async () => {
    const options = { store: memoryStore(), shutdownTimeout: 0, logger: false } as const;
    const [locks, other] = [await createLockService(options), await createLockService(options)];
    const lock = await locks.acquire('key');
    await locks.close();
    expect(lock.held).toBe(false);
    expect(await other.inspect('key')).toBeUndefined();
    await other.close();
  });

  it('leaves the locks of another service in a store that both use', async () => {
    const options = { store: memoryStore(), logger: false } as const;
    const [locks, other] = [await createLockService(options), await createLockService(options)];
    const lock = await other.acquire('key');
    await locks.close();
    expect(await lock.release()).toBe(true);
    await other.close();
  });

  it('writes to the given logger', async () => {
    const logger = { log: jest.fn(), warn: jest.fn(), error: jest.fn() };
    await (await createLockService({ store: memoryStore(), logger })).close();
    expect(logger.log).toHaveBeenCalledWith(expect.stringContaining('memory'));
  });

  it.each([[undefined], [{}], [{ store: memoryStore(), ttl: -1 }], [{ store: memoryStore(), logger: true }]])(
    'names itself in the error for invalid options (%#)',
    async (options) => {
      await expect(createLockService(options as never)).rejects.toMatchObject({
        code: 'LOCK_OPTIONS',
        message: expect.stringMatching(/^createLockService\(\)/),
      });
    },
  );
});
