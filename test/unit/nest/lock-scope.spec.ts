import { expect, it } from '@jest/globals';
import { LockScope } from '../../../lib/nest/interceptors/lock-scope.js';
import { addLockMetadata, type LockMetadata } from '../../../lib/nest/lock-metadata.js';
import { VirtualFleet } from '../../support/fakes/virtual-fleet.js';
import { collectGarbage } from '../../support/garbage.js';

it('retains nothing of its handler after it closes, even if background work retains the scope', async () => {
  const locks = new VirtualFleet().start();
  const scope = LockScope.around({});
  const handle = async (): Promise<WeakRef<object>> => {
    const result = {};
    await scope.acquire(
      Symbol(),
      (body) => locks.withLock('key', body),
      () => result,
    );
    expect(await locks.inspect('key')).toBeDefined();
    await scope.close(true);
    return new WeakRef(result);
  };
  const result = await handle();
  await new Promise((resolve) => setImmediate(resolve));
  collectGarbage();
  expect(result.deref()).toBeUndefined();
  expect(scope.close(true)).toBeUndefined();
});

it('reports a failure to a record if the lock inside it was lost after the handler had returned', async () => {
  const locks = new VirtualFleet().start();
  const [record, lock] = [Symbol(), Symbol()];
  const handler = {};
  addLockMetadata({}, 'handle', handler, { id: lock } as LockMetadata);
  const scope = LockScope.around(handler);
  let hasSucceeded: boolean | undefined;
  await scope.hold(record, async (deliver) => {
    const outcome = LockScope.of(lock)!.acquire(
      lock,
      (body) => locks.withLock('key', { onLost: 'throw' }, body),
      () => 'paid',
    );
    await outcome;
    hasSucceeded = await deliver(outcome);
  });
  await locks.forceRelease('key');
  await expect(scope.close(true)).rejects.toMatchObject({ code: 'LOCK_LOST' });
  expect(hasSucceeded).toBe(false);
});
