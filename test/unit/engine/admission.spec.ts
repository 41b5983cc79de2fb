import { IncomingMessage, ServerResponse } from 'node:http';
import { Socket } from 'node:net';
import type { ExecutionContext } from '@nestjs/common';
import { expect, it } from '@jest/globals';
import { Admission } from '../../../lib/core/engine/admission.js';
import type { Backend } from '../../../lib/core/engine/backend.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { LockScope } from '../../../lib/nest/interceptors/lock-scope.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService, manualClock } from '../../../lib/testing/index.js';
import { TestEngine } from '../../support/test-engine.js';

const admissionFor = (capacity: number) =>
  new Admission(manualClock(), { name: 'default', store: memoryStore() } as Backend, capacity);

it('refuses all waiters on close, even if a refusal admits another', async () => {
  const admission = admissionFor(2);
  await admission.enter(['held'], Infinity, {});
  const calls = [['a', 'b'], ['c'], ['d', 'e'], ['f', 'g']].map((keys) => admission.enter(keys, Infinity, {}));
  admission.close();
  const ends = await Promise.allSettled(calls);
  expect(ends.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'rejected', 'rejected']);
});

it('refuses a blocked call whose client disconnected before the wait', async () => {
  const admission = admissionFor(1);
  const leave = await admission.enter(['held'], Infinity, {});
  const response = new ServerResponse(new IncomingMessage(new Socket())).destroy();
  const context = { getType: () => 'http', getHandler: () => undefined, getArgByIndex: () => response };
  const scope = new LockScope(context as unknown as ExecutionContext, {});
  await expect(admission.enter(['a'], Infinity, { callerGone: scope })).rejects.toThrow('the client disconnected');
  leave();
  await expect(admission.enter(['b'], Infinity, {})).resolves.toBeDefined();
});

it('admits the next call only after keys that outlast their callback are released', async () => {
  const { engine } = new TestEngine(Object.assign(memoryStore(), { capacity: 2 }));
  const locks = new LockRuntime(engine, { ...DEFAULT_LOCK_OPTIONS, store: 'default', wait: 0 });
  let release!: () => Promise<unknown>;
  const body = () => 'result';
  await expect(locks.withLock(['a', 'b'], {}, body, { deferRelease: (given) => (release = given) })).resolves.toBe(
    'result',
  );
  await expect(locks.withLock(['c', 'd'], {}, body)).rejects.toHaveProperty(
    'detail',
    expect.stringContaining('2 keys at once'),
  );
  await release();
  await expect(locks.withLock(['c', 'd'], {}, body)).resolves.toBe('result');
});

it('does not reserve connections for keys that the caller already holds', async () => {
  const locks = fakeLockService({ store: Object.assign(memoryStore(), { capacity: 4 }), wait: 500 });
  const twice = (keys: string[], reentrant: boolean) =>
    locks.withLock(keys, { reentrant }, () => locks.withLock(keys, { reentrant }, () => 'ran'));
  await expect(Promise.all([twice(['a', 'b'], true), twice(['c', 'd'], true)])).resolves.toEqual(['ran', 'ran']);
  await expect(twice(['a', 'b', 'c'], false)).rejects.toMatchObject({ code: 'LOCK_REENTRANCY' });
});

it('a signal that cancels several waits leaves the other waiters in the queue', async () => {
  const admission = admissionFor(4);
  const leave = await admission.enter(['x', 'y'], Infinity, {});
  const call = new AbortController();
  const ended = [
    admission.enter(['a', 'b', 'c'], Infinity, { signal: call.signal }),
    admission.enter(['d', 'e'], Infinity, { signal: call.signal }),
  ];
  const other = admission.enter(['f', 'g', 'h', 'i'], Infinity, {});
  call.abort();
  const [first, second] = await Promise.allSettled(ended);
  expect(first?.status).toBe('rejected');
  leave();
  if (second?.status === 'fulfilled') second.value();
  await expect(other).resolves.toBeDefined();
});
