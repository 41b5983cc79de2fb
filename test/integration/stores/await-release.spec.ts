import { describe, expect, it } from '@jest/globals';
import { createLockService, type LockStore } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { newOwner } from '../../support/stores/requests.js';
import { elapse } from '../../support/time.js';
import { onEveryStore } from './every-store.js';

const cleanUps = useCleanUps();

async function start(store: LockStore) {
  const locks = await createLockService({ store, logger: false, awaitRelease: false, wait: '30s' });
  cleanUps.push(() => locks.close());
  return locks;
}

await onEveryStore((name, create) => {
  describe(`awaitRelease: false on ${name}`, () => {
    it('never refuses the next call of the same process', async () => {
      const locks = await start(create());
      const keys = [newOwner(), newOwner()];
      const results: number[] = [];
      for (let call = 0; call < 100; call += 1) {
        results.push(await locks.withLock(keys.slice(call % 2), { wait: 0 }, () => call));
      }
      expect(results).toHaveLength(100);
    });

    it('excludes another process, and leaves no key behind at a shutdown', async () => {
      const processes = await Promise.all([start(create()), start(create())]);
      const key = newOwner();
      let counter = 0;
      const increment = async () => {
        const read = counter;
        await elapse(1);
        counter = read + 1;
      };
      await Promise.all(
        processes.map(async (locks) => {
          for (let call = 0; call < 20; call += 1) await locks.withLock(key, increment);
          if (name !== 'memory') await locks.close();
        }),
      );
      expect(counter).toBe(40);
      expect(await (await start(create())).inspect(key)).toBeUndefined();
    });
  });
});
