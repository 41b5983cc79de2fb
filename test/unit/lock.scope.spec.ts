import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { ExecutionContext } from '@nestjs/common';
import { expect, it } from '@jest/globals';
import { LockScope } from '../../lib/nest/interceptors/lock.scope.js';

it('retains nothing of its handler after it ends, even if background work retains the scope', async () => {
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

it('keeps its request after it ends if contexts are retained', async () => {
  LockScope.retainContexts();
  const context = { getType: () => 'rpc' } as ExecutionContext;
  const scope = new LockScope(context);
  void scope.run(() => scope.end());
  expect(scope.context).toBe(context);
});
