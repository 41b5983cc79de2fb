import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockModule, LockService } from 'nestjs-distributed-lock';
import 'reflect-metadata';

/** Starts a Nest application that has nothing but `LockModule`. Calls wait for ever unless they set `wait`. */
export async function locksApp(store, options = {}) {
  class App {}
  Module({ imports: [LockModule.forRoot({ store, wait: Infinity, ...options })] })(App);
  const app = await NestFactory.createApplicationContext(App, { logger: ['error', 'warn'], abortOnError: false });
  return { locks: app.get(LockService), close: () => app.close() };
}

/** Creates a contestant from this library on `store`. */
export async function oursOn(store, moduleOptions) {
  const { locks, close } = await locksApp(store, moduleOptions);
  const withLock = (key, body, options) => (options ? locks.withLock(key, options, body) : locks.withLock(key, body));
  return { withLock, close };
}
