// The injector differs between the major versions of Nest, so this runs on each of them.
import 'reflect-metadata';
import assert from 'node:assert/strict';
import { Inject, Module, Scope } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';

class Connection {
  async run() {
    return 'ran';
  }
}
const descriptor = Object.getOwnPropertyDescriptor(Connection.prototype, 'run');
DistributedLock('key')(Connection.prototype, 'run', descriptor);
Object.defineProperty(Connection.prototype, 'run', descriptor);

class Orders {}
Inject(LockService)(Orders.prototype, 'locks');

function moduleOf(metadata) {
  class Feature {}
  Module(metadata)(Feature);
  return Feature;
}

const start = async (...imports) => (await Test.createTestingModule({ imports }).compile()).init();
const injecting = (provider, token) =>
  LockModule.forRootAsync({
    imports: [moduleOf({ providers: [provider], exports: [token] })],
    inject: [token],
    useFactory: () => ({ store: memoryStore({ singleProcess: true }) }),
  });
const feature = () => moduleOf({ imports: [LockModule], providers: [Orders] });

const app = await start(feature(), injecting(Connection, Connection));
assert.equal(await app.get(Connection).run(), 'ran');
assert.equal(app.get(Orders).locks, app.get(LockService));
await app.close();

await assert.rejects(start(feature()), /LockModule is imported without options/);
const tenant = { provide: 'tenant', scope: Scope.REQUEST, useFactory: () => 'a' };
await assert.rejects(start(feature(), injecting(tenant, 'tenant')), /request-scoped provider/);
