import 'reflect-metadata';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import pg from 'pg';
import { IdempotencyModule, Idempotent } from '../../../lib/idempotency/index.js';
import { postgresRecords } from '../../../lib/stores/sql/postgres/index.js';
import { onceInTransaction } from '../../../lib/transaction/index.js';

/** A point in a call at which its process can die. */
export type Moment = 'before the body' | 'during the body' | 'before the record' | 'before the response';

export interface Payments {
  pay(by: 'transaction' | 'decorator', key: string): Promise<string>;
  close(): Promise<void>;
}

/**
 * A service whose effect is a row of the table `effect`.
 *
 * @param reach called at each moment of a call
 */
export async function startPayments(postgres: string, reach: (moment: Moment) => void): Promise<Payments> {
  const pool = new pg.Pool({ connectionString: postgres });
  const records = postgresRecords({ pool });
  const complete = records.complete.bind(records);
  records.complete = async (...args) => {
    reach('before the record');
    const completed = await complete(...args);
    reach('before the response');
    return completed;
  };

  async function effect(client: Pick<pg.Pool, 'query'>, key: string): Promise<string> {
    reach('before the body');
    await client.query('INSERT INTO effect (key) VALUES ($1)', [key]);
    reach('during the body');
    return `by ${process.pid}`;
  }

  @Injectable()
  class Service {
    @Idempotent('payment:<key>', { lockTtl: 2_000 })
    byDecorator(key: string): Promise<string> {
      return effect(pool, key);
    }

    async byTransaction(key: string): Promise<string> {
      const client = await pool.connect();
      try {
        await client.query('BEGIN');
        const { result } = await onceInTransaction(client, key, () => effect(client, key));
        reach('before the record');
        await client.query('COMMIT');
        reach('before the response');
        return result;
      } finally {
        client.release();
      }
    }
  }

  @Module({ imports: [IdempotencyModule.forRoot({ records })], providers: [Service] })
  class AppModule {}

  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
  const service = app.get(Service);
  return {
    pay: (by, key) => (by === 'transaction' ? service.byTransaction(key) : service.byDecorator(key)),
    async close() {
      await app.close();
      await pool.end();
    },
  };
}
