import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from '@jest/globals';
import { LockScope } from '../../lib/nest/interceptors/lock-scope.js';
import { VirtualFleet } from '../support/fakes/virtual-fleet.js';

it('retains nothing of its handler after it closes, even if background work retains the scope', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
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
    await scope.close();
    return new WeakRef(result);
  };
  const result = await handle();
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  expect(result.deref()).toBeUndefined();
  expect(scope.close()).toBeUndefined();
});
