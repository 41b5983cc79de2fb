// Needs --expose-gc, and a process of its own: finalizers do not run reliably under Jest.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { get } from 'node:http';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { Controller, Get, Inject, Module, Res, StreamableFile } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { decorate } from './decorate.mjs';

const database = new EventEmitter();

/** Returns new classes, because the warning of each decorator is throttled. */
async function start(interceptor = false) {
  class Reports {
    async *rows() {
      for (;;) yield await sleep(1, 'row\n');
    }
    async *pages() {
      yield* this.rows();
    }
    async *query() {
      yield await once(database, 'reply');
    }
  }
  for (const name of ['rows', 'pages', 'query']) decorate(Reports, name, DistributedLock(name));

  class Downloads {
    pipe(response) {
      Readable.from(this.reports.rows()).pipe(response);
    }
    async pipeline(response) {
      await pipeline(this.reports.rows(), response).catch(() => undefined);
    }
    file() {
      return new StreamableFile(Readable.from(this.reports.rows()));
    }
  }
  for (const name of ['pipe', 'pipeline']) Res()(Downloads.prototype, name, 0);
  for (const name of ['pipe', 'pipeline', 'file']) decorate(Downloads, name, Get(name));
  Inject(Reports)(Downloads.prototype, 'reports');
  Controller()(Downloads);

  class App {}
  const imports = [LockModule.forRoot({ store: memoryStore({ singleProcess: true }), interceptor })];
  Module({ imports, controllers: [Downloads], providers: [Reports] })(App);
  const warnings = [];
  const logger = { log() {}, error() {}, warn: (message) => warnings.push(message) };
  const app = await NestFactory.create(App, { logger, abortOnError: false });
  await app.listen(0, '127.0.0.1');
  const locks = app.get(LockService);

  async function isFreedByCollection(key, attempts = 100) {
    for (let attempt = 0; attempt < attempts; attempt += 1) {
      await sleep(10);
      globalThis.gc();
      await sleep(10);
      if ((await locks.inspect(key)) === undefined) return true;
    }
    return false;
  }
  return { app, locks, warnings, reports: app.get(Reports), isFreedByCollection };
}

// Whether Nest ends the stream of a StreamableFile depends on its version.
for (const path of ['pipe', 'pipeline', 'file']) {
  for (const interceptor of [false, true]) {
    const { app, warnings, isFreedByCollection } = await start(interceptor);
    const request = get(`${await app.getUrl()}/${path}`, { agent: false });
    await once(request, 'response');
    assert.equal(await isFreedByCollection('rows', 2), false, `${path} keeps its lock during the download`);
    request.destroy();
    assert.ok(await isFreedByCollection('rows'), `${path} frees its key, with interceptor: ${interceptor}`);
    if (path === 'pipe') assert.match(warnings.join(), /on Reports\.rows: .*"rows".*pipeline\(\)/);
    if (path === 'pipeline') assert.deepEqual(warnings, []);
    await app.close();
  }
}

const { app, locks, warnings, reports, isFreedByCollection } = await start();
// A function, so that no variable of this module refers to the generator.
const beginAndDrop = (name) => reports[name]().next();

reports.rows();
await beginAndDrop('rows');
await locks.forceRelease('rows');
await isFreedByCollection('rows');
assert.deepEqual(warnings, [], 'a generator that was never started, or has lost its lock, is not reported');

await beginAndDrop('pages');
assert.ok((await isFreedByCollection('pages')) && (await isFreedByCollection('rows')), 'nested generators');

void beginAndDrop('query');
assert.equal(await isFreedByCollection('query', 3), false, 'a step in flight keeps its lock');
database.emit('reply');
assert.ok(await isFreedByCollection('query'), 'the lock ends after that step');

const rows = reports.rows();
await rows.next();
assert.equal(await isFreedByCollection('rows', 3), false, 'a generator that can be resumed keeps its lock');
await rows.return();
await app.close();
