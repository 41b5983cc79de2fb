import 'reflect-metadata';
import * as runner from '@jest/globals';
import { Test } from '@nestjs/testing';
import { DistributedLock, LockModule, LockService, isLockError } from 'nestjs-distributed-lock';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import { fakeLockService, withTestLocks } from 'nestjs-distributed-lock/testing';
import { specify } from './specification.cjs';

const imports = { DistributedLock, LockModule, LockService, isLockError, memoryStore, fakeLockService, withTestLocks };
specify(runner, { Test, ...imports });
