import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from '@jest/globals';
import { NotFoundException, type DynamicModule, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLock, isLockError, LockModule, LockService } from 'nestjs-distributed-lock';
import { IdempotencyModule, Idempotent } from 'nestjs-distributed-lock/idempotency';
import { redisRecords, redisStore } from 'nestjs-distributed-lock/redis';
import { examples, importAll, importedNames, runnable } from './documentation.js';
import { silent } from './fakes/silent-logger.js';
import { ask } from '../../tools/servers/redis/redis-sentinel-ask.js';
import { RedisServer } from '../../tools/servers/redis/redis-server.js';
import { Gate, nextTurn, until } from './time.js';

/** Replacements in the code of the guide: addresses, shorter delays, and the mistakes of the controls. */
export type Edits = Readonly<Record<string, string>>;

interface Payment {
  readonly id: string;
  readonly orderId: string;
}

/** Returns one message for each letter of `ids`. */
export const payments = (ids: string, orderId = '7'): Payment[] => Array.from(ids, (id) => ({ id, orderId }));

/** What the service of the guide has done in one test. */
class Ledger {
  readonly orders = new Set(['7', '8']);
  readonly invoices: string[] = [];
  readonly errors: unknown[] = [];
  calls = 0;
  returns = 0;
  /** Suspends every invoice. */
  gate: Gate | undefined;
}

/** Runs the code of docs/guides/consumers.md with stores on Redis. Registers its own hooks. */
export class ConsumerGuide {
  redis!: RedisServer;
  ledger = new Ledger();
  /** The `wait` of the applications that start next. By default, no wait ends during a test. */
  wait = 0;
  shutdownTimeout = 0;
  readonly apps: INestApplicationContext[] = [];

  constructor() {
    beforeAll(async () => {
      this.redis = await RedisServer.start();
    });
    beforeEach(async () => {
      this.ledger = new Ledger();
      this.wait = this.shutdownTimeout = 60_000;
      await ask(this.redis.port, 'FLUSHALL');
    });
    afterEach(async () => {
      this.ledger.gate?.open();
      await this.close();
    });
    afterAll(() => this.redis.stop());
  }

  /** Runs the block that contains `text`, and returns its classes. */
  async run(text: string, given: object, edits: Edits = {}): Promise<Record<string, Type>> {
    const example = examples('ts').find(({ file, code }) => file.endsWith('/consumers.md') && code.includes(text))!;
    let { code } = example;
    for (const [before, after] of Object.entries(edits)) {
      expect(code).toContain(before);
      code = code.replaceAll(before, after);
    }
    const scope = { DistributedLock, Idempotent, ...(await importAll(importedNames(code))), ...given };
    return (runnable({ ...example, code }, scope) as () => Promise<Record<string, Type>>)();
  }

  /** Returns the service of the guide and a mock of its dependency, which both write to the ledger. */
  async providers(edits?: Edits): Promise<Record<'InvoiceService' | 'Billing', Type>> {
    const { ledger } = this;
    const classes = await this.run('class InvoiceService', {}, edits);
    const Billing = classes['Billing']!;
    Object.assign(Billing.prototype as object, {
      findOrder: async (id: string) => (ledger.orders.has(id) ? { id } : null),
      async sendInvoice(_order: object, { idempotencyKey }: { idempotencyKey: string }) {
        await ledger.gate?.pass();
        ledger.invoices.push(idempotencyKey);
        return new (class Invoice {})();
      },
    });
    class Observed extends (classes['InvoiceService'] as Type<{ issue(payment: Payment): Promise<void> }>) {
      override async issue(payment: Payment) {
        ledger.calls += 1;
        try {
          await super.issue(payment);
          ledger.returns += 1;
        } catch (error) {
          ledger.errors.push(error);
          throw error;
        }
      }
    }
    return { InvoiceService: Observed, Billing };
  }

  appModule(...imports: (Type | DynamicModule)[]): DynamicModule {
    const server = { url: this.redis.url, commandTimeout: 20_000 };
    const [wait, shutdownTimeout] = [`${this.wait}ms`, `${this.shutdownTimeout}ms`];
    return {
      module: class AppModule {},
      imports: [
        LockModule.forRoot({ store: redisStore(server), wait, shutdownTimeout }),
        IdempotencyModule.forRoot({ records: redisRecords(server), wait }),
        ...imports,
      ],
    };
  }

  async start(...imports: Type[]): Promise<INestApplicationContext> {
    const options = { logger: silent, abortOnError: false };
    const app = await NestFactory.createApplicationContext(this.appModule(...imports), options);
    this.apps.push(app);
    return app;
  }

  /** Locks order 7 from another application. */
  async lockOrder() {
    return (await this.start()).get(LockService).acquire('order:7', { wait: '20s' });
  }

  /** Waits until the service has thrown `count` errors with this code. */
  failed(code: string, count: number): Promise<void> {
    return until(() => this.ledger.errors.filter((error) => isLockError(error) && error.code === code).length >= count);
  }

  async close(): Promise<void> {
    await Promise.all(this.apps.splice(0).map((app) => app.close()));
  }
}

export interface ConsumerForm {
  start(): Promise<unknown>;
  publish(messages: readonly object[]): Promise<unknown>;
  /** Counts the messages that the broker still has, once the consumers have closed. */
  remaining(): Promise<number>;
}

/** Registers the tests that every form of the guide must pass. Each consumer handles three messages at a time. */
export function consumerCases(guide: ConsumerGuide, form: ConsumerForm): void {
  async function expectDone(messages: number, invoices: string, remaining = 0): Promise<void> {
    await until(() => guide.ledger.returns >= messages);
    await guide.close();
    expect(guide.ledger.invoices.sort().join('')).toBe(invoices);
    await until(async () => (await form.remaining()) === remaining);
  }

  it('runs the messages of an order one at a time, and acknowledges their duplicates', async () => {
    guide.ledger.gate = new Gate();
    await form.start();
    await form.publish(payments('aabaaabbbc'));
    const locks = guide.apps[0]!.get(LockService);
    await until(async () => (await locks.inspect('order:7'))?.localWaiters === 1);
    guide.ledger.gate.open();
    await expectDone(10, 'abc');
  });

  it('retries after lock timeouts, and handles other orders meanwhile', async () => {
    guide.wait = 20;
    const lock = await guide.lockOrder();
    await form.start();
    await form.publish([...payments('abc'), ...payments('d', '8')]);
    await guide.failed('LOCK_CONTENDED', 9);
    await until(() => guide.ledger.invoices.includes('d'));
    await lock.release();
    await expectDone(4, 'abcd');
  });

  it('retries a duplicate whose original is still running', async () => {
    guide.wait = 20;
    guide.ledger.gate = new Gate();
    await form.start();
    await form.publish(payments('aa'));
    await guide.failed('IDEMPOTENCY_CONFLICT', 3);
    guide.ledger.gate.open();
    await expectDone(2, 'a');
  });

  it('retries a message that arrives before its order', async () => {
    const { orders, errors } = guide.ledger;
    // The order exists from the first failure on.
    orders.has = () => errors.length > 0;
    await form.start();
    await form.publish(payments('a'));
    await expectDone(1, 'a');
    expect(errors).toEqual([expect.any(NotFoundException)]);
  });

  it('keeps messages without a key, and handles those behind them', async () => {
    await form.start();
    await form.publish([{}, { id: 'x' }, { orderId: '7' }, ...payments('a')]);
    await guide.failed('LOCK_KEY', 6);
    await expectDone(1, 'a', 3);
  });

  it('retries until the store is back', async () => {
    guide.wait = 20;
    await form.start();
    await guide.redis.kill();
    await form.publish(payments('abc'));
    await guide.failed('LOCK_UNAVAILABLE', 6).finally(() => guide.redis.run());
    await expectDone(3, 'abc');
  });

  it('neither loses nor repeats the calls that run during a shutdown', async () => {
    guide.ledger.gate = new Gate();
    await form.start();
    await form.publish(payments('abc'));
    await until(() => guide.ledger.calls === 3);
    const closed = guide.close();
    await nextTurn();
    guide.ledger.gate.open();
    await closed;
    expect(guide.ledger.returns).toBe(3);
    await form.start();
    await form.publish(payments('d'));
    await until(() => guide.ledger.invoices.includes('d'));
    await expectDone(guide.ledger.calls, 'abcd');
  });

  it('leaves the calls that a shutdown refuses to the next consumer', async () => {
    const lock = await guide.lockOrder();
    guide.shutdownTimeout = 20;
    await form.start();
    await form.publish(payments('abc'));
    await until(() => guide.ledger.calls === 3);
    await guide.apps.pop()!.close();
    await guide.failed('LOCK_SHUTDOWN', 3);
    await lock.release();
    await form.start();
    await expectDone(3, 'abc');
  });
}
