// The order of the hooks differs between the major versions of Nest, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { Global, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LeaderElection, LockModule } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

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
