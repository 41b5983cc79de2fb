import 'reflect-metadata';
import * as runner from 'vitest';
import { specifyFakeTimers } from './fake-timers.cjs';

// Like a setup file, this runs before the package is loaded.
runner.vi.useFakeTimers();
const main = await import('nestjs-distributed-lock');
const { memoryStore } = await import('nestjs-distributed-lock/memory');
const { postgresStore } = await import('nestjs-distributed-lock/postgres');
const { redisStore } = await import('nestjs-distributed-lock/redis');
const testing = await import('nestjs-distributed-lock/testing');

specifyFakeTimers(runner, runner.vi, { memoryStore, postgresStore, redisStore, ...main, ...testing });
