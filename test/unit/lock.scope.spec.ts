import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { ExecutionContext } from '@nestjs/common';
import { expect, it } from '@jest/globals';
import { LockScope } from '../../lib/nest/interceptors/lock.scope.js';

it('keeps nothing of its handler after the end, also where work that was left behind keeps the scope', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const scope = new LockScope({ getType: () => 'rpc' } as ExecutionContext);
  const ended = (): WeakRef<object> => {
    const result = {};
    scope.run(() => scope.deferRelease(() => Promise.resolve(result)));
    void scope.end();
    return new WeakRef(result);
  };
  const result = ended();
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  expect(result.deref()).toBeUndefined();
  expect(scope.aborted).toBe(true);
});

it('knows its request after the end, where something may ask for it', async () => {
  LockScope.retainContexts();
  const context = { getType: () => 'rpc' } as ExecutionContext;
  const scope = new LockScope(context);
  void scope.run(() => scope.end());
  expect(scope.context).toBe(context);
});
