// The order of the hooks differs between the major versions of Nest, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Global, Module } from '@nestjs/common';
import { LazyModuleLoader, NestFactory } from '@nestjs/core';
import { LeaderElection, LockModule } from 'nestjs-distributed-lock';
import { IdempotencyModule } from 'nestjs-distributed-lock/idempotency';
import { memoryRecords, memoryStore } from 'nestjs-distributed-lock/memory';

let pendingHooks = 0;
const elected = [];

/** Creates a module with a slow bootstrap hook. */
function slow({ global = false, ...metadata } = {}) {
  pendingHooks += 1;
  class Slow {
    async onApplicationBootstrap() {
      await sleep(20);
      pendingHooks -= 1;
    }
  }
  Module(metadata)(Slow);
  if (global) Global()(Slow);
  return Slow;
}

class Feed {
  onLeadershipAcquired() {
    elected.push({ pendingHooks });
  }
}
LeaderElection('feed')(Feed);

const imports = [
  slow({ global: true }),
  LockModule.forRoot({ store: memoryStore({ singleProcess: true }) }),
  slow({ imports: [slow({ imports: [slow()], providers: [Feed] })] }),
  slow({ global: true }),
];
const app = await NestFactory.createApplicationContext(slow({ imports }), { logger: false, abortOnError: false });
assert.deepEqual(elected, [{ pendingHooks: 0 }]);
await app.close();

// Some versions create the providers of a lazy module, and of all that it imports, again at each load.
function moduleOf(metadata) {
  class Feature {}
  Module(metadata)(Feature);
  return Feature;
}

const locks = () => LockModule.forRoot({ store: memoryStore({ singleProcess: true }) });
const records = () => IdempotencyModule.forRoot({ records: memoryRecords({ singleProcess: true }) });

/** Returns the calls of a leader's hooks until the application has closed, or the error. */
async function outcomeOf(modulesWith, isInitialized) {
  const calls = [];
  class Leader {
    onLeadershipAcquired = () => calls.push('acquired');
    onLeadershipLost = () => calls.push('lost');
  }
  LeaderElection('feed')(Leader);
  const { eager = [], lazy } = modulesWith(moduleOf({ providers: [Leader] }));
  const root = moduleOf({ imports: [locks(), ...eager] });
  const application = await NestFactory.create(root, { logger: false, abortOnError: false });
  const module = moduleOf({ imports: lazy });
  const load = () => application.get(LazyModuleLoader).load(() => module);
  try {
    if (isInitialized) await application.init();
    await load();
    await application.init();
    await load();
  } catch (error) {
    return error.message;
  } finally {
    await application.close();
  }
  return calls.join();
}

for (const isInitialized of [false, true]) {
  assert.equal(await outcomeOf((leader) => ({ lazy: [leader] }), isInitialized), 'acquired,lost');
  assert.equal(await outcomeOf((leader) => ({ eager: [leader], lazy: [leader] }), isInitialized), 'acquired,lost');
  assert.match(
    await outcomeOf((leader) => ({ lazy: [leader, records()] }), isInitialized),
    /^acquired,lost$|this version of Nest replace the providers/,
  );
}
