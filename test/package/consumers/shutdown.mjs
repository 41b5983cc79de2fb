// The order of the hooks differs between the major versions of Nest, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Global, Inject, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

const HOOKS = ['onModuleDestroy', 'beforeApplicationShutdown', 'onApplicationShutdown'];
const seen = [];
let term;

/** Creates a module that takes a lock in each hook. */
function locking({ global = false, imports = [] } = {}) {
  class Locking {}
  for (const hook of HOOKS) {
    Locking.prototype[hook] = async function () {
      seen.push([hook, term.aborted, await this.locks.withLock('key', () => sleep(5, 'ran'))]);
    };
  }
  Inject(LockService)(Locking.prototype, 'locks');
  Module({ imports })(Locking);
  if (global) Global()(Locking);
  return Locking;
}

const store = memoryStore({ singleProcess: true });
const imports = [
  locking({ global: true }),
  LockModule.forRoot({ store, shutdownTimeout: '1s' }),
  locking({ imports: [locking({ imports: [LockModule, locking()] })] }),
  locking({ global: true }),
];
const app = await NestFactory.createApplicationContext(locking({ imports }), { logger: false, abortOnError: false });
const locks = app.get(LockService);

const leader = locks.campaign('leader', ({ signal }) => {
  term = signal;
  return new Promise((resolve) => signal.addEventListener('abort', resolve));
});
while (term === undefined) await sleep(1);
const abandoned = await locks.acquire('never released');
const waiter = assert.rejects(locks.acquire('never released', { wait: Infinity }), { code: 'LOCK_SHUTDOWN' });
await Promise.all([app.close(), leader, waiter]);

assert.deepEqual(
  seen,
  HOOKS.flatMap((hook) => Array(6).fill([hook, true, 'ran'])),
);
assert.equal(abandoned.held, false);
await assert.rejects(locks.acquire('key'), { code: 'LOCK_SHUTDOWN' });

// Nest 10 and 11 run two overlapping shutdowns side by side. The stores close when the first has called all hooks.
seen.length = 0;
const twice = await NestFactory.createApplicationContext(
  locking({ imports: [LockModule.forRoot({ store: memoryStore({ singleProcess: true }) })] }),
  { logger: false },
);
await Promise.allSettled([twice.close(), twice.close()]);
assert.ok(seen.some(([hook]) => hook === 'onApplicationShutdown'));
