require('reflect-metadata');
const runner = require('@jest/globals');
const main = require('nestjs-distributed-lock');
const { memoryStore } = require('nestjs-distributed-lock/memory');
const { postgresStore } = require('nestjs-distributed-lock/postgres');
const { redisStore } = require('nestjs-distributed-lock/redis');
const testing = require('nestjs-distributed-lock/testing');
const { specifyFakeTimers } = require('./fake-timers.cjs');

specifyFakeTimers(runner, runner.jest, { memoryStore, postgresStore, redisStore, ...main, ...testing });
