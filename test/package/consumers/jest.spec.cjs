require('reflect-metadata');
const { createMock } = require('@golevelup/ts-jest');
const runner = require('@jest/globals');
const { Test } = require('@nestjs/testing');
const main = require('nestjs-distributed-lock');
const idempotency = require('nestjs-distributed-lock/idempotency');
const { memoryStore } = require('nestjs-distributed-lock/memory');
const testing = require('nestjs-distributed-lock/testing');
const { specifySetUps } = require('./set-ups.cjs');
const { specify } = require('./specification.cjs');

const imports = { Test, createMock, memoryStore, ...main, ...idempotency, ...testing };
specify(runner, imports);
specifySetUps(runner, imports);
