import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { getQueueToken, type WorkerHost } from '@nestjs/bullmq';
import { Module } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Queue } from 'bullmq';
import { setTimeout } from 'node:timers/promises';
import { consumerCases, ConsumerGuide, payments, type Edits } from '../../support/consumer-guide.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';

const guide = new ConsumerGuide();
// BullMQ has its own server, which stays up during an outage of the stores.
let broker: RedisServer;
let queue: Queue;

beforeAll(async () => {
  broker = await RedisServer.start();
  queue = new Queue('payments', { connection: { url: broker.url } });
});
beforeEach(() => queue.obliterate({ force: true }));
afterAll(async () => {
  await queue.close();
  await broker.stop();
});

async function start({ service, processor }: { service?: Edits; processor?: Edits } = {}): Promise<WorkerHost> {
  return startWith(await guide.providers(service), processor);
}

async function startWith(providers: object, processor?: Edits): Promise<WorkerHost> {
  // With two attempts, the cases fail if a temporary error uses one.
  const edits = { 'redis://localhost:6379': broker.url, '5_000': '50', 'attempts: 10': 'attempts: 2', ...processor };
  const { PaymentsModule, PaymentsProcessor } = await guide.run('class PaymentsProcessor', providers, edits);
  return (await guide.start(PaymentsModule!)).get(PaymentsProcessor!);
}

function publish(messages: readonly object[]) {
  const producer = guide.apps.at(-1)!.get<Queue>(getQueueToken('payments'));
  return producer.addBulk(messages.map((data) => ({ name: 'payment', data })));
}

it('the poller ends the messages in progress at a shutdown, and takes no further one', async () => {
  const providers = await guide.providers();
  const { PaymentsQueue, PaymentsPoller } = await guide.run('class PaymentsPoller', providers);
  const [received, deleted]: [string[], string[]] = [[], []];
  const endless = {
    async receive() {
      const batch = ['7', '8'].map((orderId) => ({ id: `${orderId}-${received.length}`, orderId }));
      received.push(...batch.map(({ id }) => id));
      return batch;
    },
    delete: async ({ id }: { id: string }) => void deleted.push(id),
  };
  @Module({ providers: [PaymentsPoller!, ...Object.values(providers), { provide: PaymentsQueue!, useValue: endless }] })
  class PaymentsModule {}
  await guide.start(PaymentsModule);
  await until(() => deleted.length > 10);

  await guide.close();

  expect(deleted.sort()).toEqual(received.sort());
  expect(guide.ledger.errors).toEqual([]);
});

describe('the BullMQ processor', () => {
  const remaining = () => queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed');
  consumerCases(guide, { start, publish, remaining });

  it('is paused before the providers are destroyed', async () => {
    const { worker } = await start();
    await guide.close();
    expect(worker.isPaused()).toBe(true);
  });

  it('closes in a unit test, which starts no worker', async () => {
    const providers = await guide.providers();
    const classes = await guide.run('class PaymentsProcessor', providers);
    const module = await Test.createTestingModule({
      providers: [classes['PaymentsProcessor']!, { provide: providers.InvoiceService, useValue: {} }],
    }).compile();
    await expect(module.close()).resolves.toBeUndefined();
  });

  it('ends a job whose provider does not reply, and frees its order', async () => {
    const providers = await guide.providers({ '10_000': '20' });
    const sendInvoice = (_order: object, { signal }: { signal: AbortSignal }) => setTimeout(60_000, 0, { signal });
    Object.assign(providers.Billing.prototype as object, { sendInvoice });
    await startWith(providers);
    await publish(payments('ab'));
    await until(async () => (await queue.getFailedCount()) === 2);
  });

  it('control: without the delay, contention uses up the attempts', async () => {
    guide.wait = 20;
    const lock = await guide.lockOrder();
    await start({ processor: { "'LOCK_CONTENDED', ": '' } });
    await publish(payments('abc'));
    await until(async () => (await queue.getFailedCount()) === 3);
    await lock.release();
    expect(guide.ledger.invoices).toEqual([]);
  });
});

describe('the traps in the service', () => {
  it('skip completes distinct messages without their work', async () => {
    const lock = await guide.lockOrder();
    await start({ service: { "orderId>')": "orderId>', { wait: 0, onContended: 'skip' })" } });
    await publish(payments('abc'));
    await until(async () => (await queue.getCompletedCount()) === 3);
    await lock.release();
    expect(guide.ledger.invoices).toEqual([]);
  });

  it('an idempotency key of the order drops its other messages', async () => {
    await start({ service: { '<payment.id>': '<payment.orderId>' } });
    await publish(payments('abc'));
    await until(async () => (await queue.getCompletedCount()) === 3);
    expect(guide.ledger.invoices).toHaveLength(1);
  });

  it('a returned entity fails every attempt of a duplicate', async () => {
    await start({ service: { 'await this.billing.sendInvoice': 'return this.billing.sendInvoice' } });
    await publish(payments('aa'));
    await guide.failed('IDEMPOTENCY_NOT_REPLAYABLE', 2);
    expect(guide.ledger.invoices).toEqual(['a']);
  });
});
