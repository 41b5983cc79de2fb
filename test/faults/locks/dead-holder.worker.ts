import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService, type Lock } from '../../../lib/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import { createStore, type StoreConfig } from '../suite/stores.js';

export type Commands = typeof commands;

const store = await createStore(JSON.parse(process.argv[2]!) as StoreConfig);
const app = await NestFactory.createApplicationContext(LockModule.forRoot({ store, lazyConnect: true }), {
  logger: false,
});
let lock: Lock;

const commands = {
  async acquire(key: string, ttl: number) {
    lock = await app.get(LockService).acquire(key, { ttl, wait: 20_000 });
  },

  /** Suspends this process, and reports what it sees after SIGCONT, before any timer has run. */
  async suspendWhileHolding() {
    const heldBefore = lock.held;
    process.kill(process.pid, 'SIGSTOP');
    const heldAfter = lock.held;
    return { heldBefore, heldAfter, released: await lock.release() };
  },

  stop: () => app.close(),
};
answerCalls(commands);
