import 'reflect-metadata';
import { NestFactory } from '@nestjs/core';
import { recordsFromUrl } from '../../../lib/cli/store-from-url.js';
import { IdempotencyModule, IdempotencyService } from '../../../lib/idempotency/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export type Commands = typeof commands;

const records = await recordsFromUrl(JSON.parse(process.argv[2]!) as string, { commandTimeout: '10s' });
const app = await NestFactory.createApplicationContext(IdempotencyModule.forRoot({ records }), { logger: false });
const commands = {
  dieDuring: (key: string) =>
    app.get(IdempotencyService).run(key, { lockTtl: 2_000 }, () => process.kill(process.pid, 'SIGKILL')),
};
answerCalls(commands);
