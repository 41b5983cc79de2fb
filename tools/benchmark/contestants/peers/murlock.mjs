import { createRequire } from 'node:module';
import { POLL, TTL } from './settings.mjs';

const require = createRequire(import.meta.url);
const { MurLockModule, MurLockService } = require('murlock');
// It brings a Nest of its own.
const ofMurlock = createRequire(require.resolve('murlock'));
const { Module } = ofMurlock('@nestjs/common');
const { NestFactory } = ofMurlock('@nestjs/core');

export default async function ({ redisUrl }) {
  class App {}
  const options = { redisOptions: { url: redisUrl }, wait: POLL, maxAttempts: 1, blocking: true, logLevel: 'none' };
  Module({ imports: [MurLockModule.forRoot(options)] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error'], abortOnError: false });
  const locks = app.get(MurLockService);
  return {
    withLock: (key, body) => locks.runWithLock(`murlock:${key}`, TTL, body),
    close: () => app.close(),
  };
}
