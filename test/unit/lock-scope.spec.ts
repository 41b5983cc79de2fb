import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { ExecutionContext } from '@nestjs/common';
import { expect, it } from '@jest/globals';
import { LockScope } from '../../lib/nest/interceptors/lock-scope.js';

const rpcContext = () => ({ getType: () => 'rpc', getHandler: () => rpcContext }) as unknown as ExecutionContext;

it('retains nothing of its handler after it closes, even if background work retains the scope', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const scope = new LockScope(rpcContext(), {});
  const ended = (): WeakRef<object> => {
    const result = {};
    scope.run(() => scope.deferRelease(() => Promise.resolve(result)));
    void scope.close();
    return new WeakRef(result);
  };
  const result = ended();
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  expect(result.deref()).toBeUndefined();
  expect(scope.aborted).toBe(true);
});

it('keeps its request after it closes if contexts are retained', async () => {
  LockScope.retainContexts();
  const context = rpcContext();
  const scope = new LockScope(context, {});
  void scope.run(() => scope.close());
  expect(scope.context).toBe(context);
});
