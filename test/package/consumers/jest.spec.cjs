require('reflect-metadata');
const runner = require('@jest/globals');
const { Test } = require('@nestjs/testing');
const { DistributedLock, LockModule, LockService, isLockError } = require('nestjs-distributed-lock');
const { memoryStore } = require('nestjs-distributed-lock/memory');
const { fakeLockService, withTestLocks } = require('nestjs-distributed-lock/testing');
const { specify } = require('./specification.cjs');

const imports = { DistributedLock, LockModule, LockService, isLockError, memoryStore, fakeLockService, withTestLocks };
specify(runner, { Test, ...imports });
