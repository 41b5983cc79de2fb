import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MurLock, MurLockModule, MurLockService } from 'murlock';
import { POLL, TTL } from './settings.mjs';

export const nestModule = ({ redisUrl }) =>
  MurLockModule.forRoot({
    redisOptions: { url: redisUrl },
    wait: POLL,
    maxAttempts: 1,
    blocking: true,
    // With 'none', murlock 4.4 passes every message to Nest's logger, which would count against it.
    logLevel: 'error',
  });

export const lockDecorator = () => MurLock(TTL, 'id');

export default async function (context) {
  class App {}
  Module({ imports: [nestModule(context)] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error'], abortOnError: false });
  const locks = app.get(MurLockService);
  return {
    withLock: (key, body) => locks.runWithLock(`murlock:${key}`, TTL, body),
    close: () => app.close(),
  };
}
