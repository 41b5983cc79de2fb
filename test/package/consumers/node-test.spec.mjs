import 'reflect-metadata';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService, isLockError } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { fakeLockService, withTestLocks } from 'nestjs-distributed-lock/testing';
import { specify } from './specification.cjs';

const runner = { test, expect: (value) => ({ toBe: (expected) => assert.equal(value, expected) }) };
const imports = { DistributedLock, LockModule, LockService, isLockError, memoryStore, fakeLockService, withTestLocks };
specify(runner, { Test, ...imports });
