// The start-up warns if Nest ignores the position of the package's hooks, and only then.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Global, Module } from '@nestjs/common';
import { LazyModuleLoader, NestFactory } from '@nestjs/core';
import { LockModule } from 'nestjs-distributed-lock';
import { IdempotencyModule } from 'nestjs-distributed-lock/idempotency';
import { memoryRecords, memoryStore } from 'nestjs-distributed-lock/memory';

function moduleOf(imports, { global = false } = {}) {
  class Feature {}
  Module({ imports })(Feature);
  if (global) Global()(Feature);
  return Feature;
}

const locks = (options) => LockModule.forRoot({ store: memoryStore({ singleProcess: true }), ...options });
const records = () => IdempotencyModule.forRoot({ records: memoryRecords({ singleProcess: true }) });

const APPLICATIONS = {
  locks: () => [locks()],
  'locks that are not global': () => [locks({ isGlobal: false })],
  records: () => [records()],
  'both, in nested modules': () => [moduleOf([moduleOf([locks()])]), moduleOf([records()], { global: true })],
};

async function warns(imports, lazyImports) {
  const warnings = [];
  const logger = { log() {}, error: console.error, warn: (message) => warnings.push(message) };
  const app = await NestFactory.create(moduleOf(imports), { logger, abortOnError: false });
  if (lazyImports) await app.get(LazyModuleLoader).load(() => moduleOf(lazyImports));
  await app.init();
  await app.close();
  return warnings.some((message) => message.includes('ignores the position of our lifecycle hooks'));
}

for (const [name, imports] of Object.entries(APPLICATIONS)) assert.equal(await warns(imports()), false, name);
assert.equal(await warns([locks()], [records()]), false, 'records in a lazy module');
assert.equal(await warns([records()], [locks()]), false, 'locks in a lazy module');

// From here on, the package's writes have no effect, as if Nest had renamed both properties. Its own still do.
for (const method of ['set', 'defineProperty']) {
  const write = Reflect[method];
  Reflect[method] = (...args) => !['distance', 'hooksPriority'].includes(args[1]) && write(...args);
}
for (const [name, imports] of Object.entries(APPLICATIONS)) assert.equal(await warns(imports()), true, name);
