import 'reflect-metadata';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService, isLockError } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { fakeLockService, withTestLocks } from 'nestjs-distributed-lock/testing';
import * as runner from 'vitest';
import { specify } from './specification.cjs';

const imports = { DistributedLock, LockModule, LockService, isLockError, memoryStore, fakeLockService, withTestLocks };
specify(runner, { Test, ...imports });
