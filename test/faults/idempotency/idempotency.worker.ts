// One of several processes that get the same callbacks. Each callback has one effect: a row.
import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { redisRecords } from '../../../lib/stores/redis/store/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';
import { answerCalls } from '../../support/workers/answer-calls.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';

export interface Config {
  readonly postgres: string;
  readonly redis: string;
  readonly seed: number;
}

export type Mechanism = 'transaction' | 'decorator';
export type Commands = typeof commands;

const config = JSON.parse(process.argv[2]!) as Config;
const random = new SeededRandom(config.seed);
const pool = new pg.Pool({ connectionString: config.postgres, max: 20 });
pool.on('error', () => undefined);
// A connection that breaks while it is in use tells only its client, and nobody who listens there means the end of the
// process.
pool.on('connect', (client) => client.on('error', () => undefined));
const INSERT = 'INSERT INTO effect (callback, answer) VALUES ($1, $2)';

@Injectable()
class Payments {
  @Idempotent('payment:<callback>', { lockTtl: '500ms' })
  async byDecorator(callback: string): Promise<string> {
    const answer = randomUUID();
    await sleep(random.between(0, 20));
    await pool.query(INSERT, [`decorator:${callback}`, answer]);
    return answer;
  }

  async byTransaction(callback: string): Promise<string> {
    const client = await pool.connect();
    try {
      await client.query('BEGIN');
      const { result } = await onceInTransaction(client, callback, async () => {
        const answer = randomUUID();
        await client.query(INSERT, [`transaction:${callback}`, answer]);
        await sleep(random.between(0, 20));
        return answer;
      });
      await client.query('COMMIT');
      client.release();
      return result;
    } catch (error) {
      client.release(true);
      throw error;
    }
  }
}

@Module({
  imports: [IdempotencyModule.forRoot({ records: redisRecords({ url: config.redis }) })],
  providers: [Payments],
})
class AppModule {}

const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
const payments = app.get(Payments);
const commands = {
  deliver: (callback: string, by: Mechanism) =>
    by === 'transaction' ? payments.byTransaction(callback) : payments.byDecorator(callback),
  async stop() {
    await app.close();
    await pool.end();
  },
};
answerCalls(commands);
