import 'reflect-metadata';
import { createMock } from '@golevelup/ts-vitest';
import { Test } from '@nestjs/testing';
import * as main from 'nestjs-distributed-lock';
import * as idempotency from 'nestjs-distributed-lock/idempotency';
import { memoryStore } from 'nestjs-distributed-lock/memory';
import * as testing from 'nestjs-distributed-lock/testing';
import * as runner from 'vitest';
import { specifySetUps } from './set-ups.cjs';
import { specify } from './specification.cjs';

const imports = { Test, createMock, memoryStore, ...main, ...idempotency, ...testing };
specify(runner, imports);
specifySetUps(runner, imports);
