import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { watchEvents } from '../../support/idempotency-events.js';
import { Gate } from '../../support/time.js';
import { answerCalls } from '../../support/workers/answer-calls.js';

export type Commands = typeof commands;

const { url, maxHold } = JSON.parse(process.argv[2]!) as { url: string; maxHold?: number };

@Injectable()
class Payments {
  @Idempotent('payment:<0>', { fingerprint: () => null })
  pay(_key: string, work: () => Promise<string>): Promise<string> {
    return work();
  }
}

const records = url.startsWith('redis') ? redisRecords({ url }) : postgresRecords({ connection: url });

// Neither the lease nor the wait ends during a test, so only maxHold can free a key.
@Module({
  imports: [IdempotencyModule.forRoot({ records, maxHold, lockTtl: '1h', wait: '1h' })],
  providers: [Payments],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
const events = watchEvents(app.get(IdempotencyService));
const pay = (key: string, work: () => Promise<string>) => app.get(Payments).pay(key, work);
let hung: { readonly gate: Gate; readonly result: Promise<string>; fails?: boolean };

const commands = {
  pay: (key: string, result: string) => pay(key, async () => result),
  /** Resolves when the method has started. It hangs until `finish()`. */
  async hang(key: string, result: string): Promise<void> {
    const gate = new Gate();
    const work = () => gate.pass().then(() => (hung.fails ? Promise.reject(new Error('failed')) : result));
    hung = { gate, result: pay(key, work) };
    await gate.reached;
  },
  /** Returns the result of the hung call, or its error message. */
  async finish(fails = false): Promise<string> {
    hung.fails = fails;
    hung.gate.open();
    return hung.result.catch((error: unknown) => (error as Error).message);
  },
  /** Returns the events since the last such call. */
  takeEvents: async () => events.splice(0),
  stop: () => app.close(),
};
answerCalls(commands);
