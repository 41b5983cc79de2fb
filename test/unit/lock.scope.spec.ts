import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { ExecutionContext } from '@nestjs/common';
import { expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { lastValueFrom, defer, of } from 'rxjs';
import { LockModule } from '../../lib/index.js';
import { LockInterceptor, ModuleInterceptor } from '../../lib/nest/interceptors/lock.interceptor.js';
import { LockScope } from '../../lib/nest/interceptors/lock.scope.js';
import { memoryStore } from '../../lib/stores/memory/index.js';

function hasScope(interceptor: LockInterceptor): Promise<boolean> {
  const handle = () => defer(() => of(LockScope.current() !== undefined));
  return lastValueFrom(
    interceptor.intercept({ getType: () => 'rpc' } as ExecutionContext, { handle }),
  ) as Promise<boolean>;
}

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

it('makes no async context for a handler without a lock, unless something may ask for the request', async () => {
  await expect(hasScope(new LockInterceptor())).resolves.toBe(true);
  await expect(hasScope(new ModuleInterceptor())).resolves.toBe(false);
  const imports = [LockModule.forRoot({ store: memoryStore(), abortOnDisconnect: true })];
  const module = await Test.createTestingModule({ imports }).compile();
  await expect(hasScope(new ModuleInterceptor())).resolves.toBe(true);
  await module.close();
});

it('knows its request after the end, where something may ask for it', async () => {
  LockScope.askFor();
  const context = { getType: () => 'rpc' } as ExecutionContext;
  const scope = new LockScope(context);
  void scope.run(() => scope.end());
  expect(scope.context).toBe(context);
});
