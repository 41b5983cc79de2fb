import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { ParseIntPipe, UseInterceptors, type DynamicModule, type NestInterceptor } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { connect, type ChannelModel, type ConfirmChannel } from 'amqplib';
import { finalize } from 'rxjs';
import { consumerCases, ConsumerGuide, payments, type Edits } from '../../support/consumer-guide.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { RabbitmqServer } from '../../../tools/servers/rabbitmq-server.js';
import { until } from '../../support/time.js';

const { Nack } = await import('@golevelup/nestjs-rabbitmq');

const guide = new ConsumerGuide();
let broker: RabbitmqServer;
let connection: ChannelModel;
let channel: ConfirmChannel;
/** How many calls of a handler with `@Counted` have ended, whether or not its method ran. */
let handled: number;

const Counted = UseInterceptors({
  intercept: (_, next) => next.handle().pipe(finalize(() => (handled += 1))),
} satisfies NestInterceptor);

beforeAll(async () => {
  broker = await RabbitmqServer.start();
  connection = await connect(broker.url, { noDelay: true });
  channel = await connection.createConfirmChannel();
}, 90_000);
beforeEach(async () => {
  handled = 0;
  for (const queue of ['payments.retry', 'payments']) await channel.deleteQueue(queue);
});
afterAll(async () => {
  await connection.close();
  await broker.stop();
});

const settings = () => ({ 'amqp://localhost:5672': broker.url, '30_000': '50' });
const SLOW_RETRY = { '30_000': '600_000' };
const ready = async (queue: string) => (await channel.checkQueue(queue)).messageCount;
const remaining = async () => (await ready('payments.retry')) + (await ready('payments'));

async function send(messages: readonly object[]): Promise<void> {
  for (const message of messages) channel.sendToQueue('payments', Buffer.from(JSON.stringify(message)));
  await channel.waitForConfirms();
}

describe("Nest's transport", () => {
  const HANDLER = "@EventPattern<string>('payment.received')";
  const publish = (messages: readonly object[]) =>
    send(messages.map((data) => ({ pattern: 'payment.received', data })));

  async function createMicroservice(module: DynamicModule, options: object) {
    const app = await NestFactory.createMicroservice(module, { ...options, logger: silent, abortOnError: false });
    guide.apps.push(app);
    return app;
  }

  async function start({ handler, main }: { handler?: Edits; main?: Edits } = {}): Promise<void> {
    const providers = await guide.providers();
    const classes = await guide.run('class PaymentsController', { ...providers, Counted, ParseIntPipe }, handler);
    const AppModule = {
      ...guide.appModule(),
      controllers: Object.values(classes),
      providers: Object.values(providers),
    };
    await guide.run(
      'createMicroservice',
      { AppModule, NestFactory: { createMicroservice } },
      { ...settings(), ...main },
    );
  }

  /** Expects that three unacknowledged messages keep a fourth, for a free order, from the idle consumer. */
  async function expectStalled(): Promise<void> {
    await publish(payments('z', '8'));
    expect(await channel.checkQueue('payments')).toMatchObject({ messageCount: 1, consumerCount: 1 });
    await guide.close();
    await until(async () => (await ready('payments')) === 4);
    expect(guide.ledger.invoices).not.toContain('z');
  }

  consumerCases(guide, { start, publish, remaining });

  it('leaves a failed message in the retry queue until its delay has passed', async () => {
    await start({ main: SLOW_RETRY });
    await publish([{}]);
    await until(async () => (await ready('payments.retry')) === 1);
    expect(guide.ledger.calls).toBe(1);
  });

  it('control: three duplicates stop a consumer whose handler is idempotent', async () => {
    await start({ handler: { [HANDLER]: `${HANDLER} @Counted @Idempotent('handler:<payment.id>')` } });
    await publish(payments('aaaa'));
    await until(() => handled === 4);
    await expectStalled();
  });

  it.each(['throw', 'skip'])('control: three contended calls stop a locked handler, with %s', async (policy) => {
    const lock = await guide.lockOrder();
    const decorator = `@DistributedLock('order:<payment.orderId>', { wait: '20ms', onContended: '${policy}' })`;
    await start({ handler: { [HANDLER]: `${HANDLER} @Counted ${decorator}` } });
    await publish(payments('abc'));
    await until(() => handled === 3);
    await lock.release();
    await expectStalled();
  });

  it('control: three messages that a pipe refuses stop the consumer', async () => {
    await start({ handler: { [HANDLER]: `${HANDLER} @Counted`, '@Payload()': '@Payload(ParseIntPipe)' } });
    await publish(payments('abc'));
    await until(() => handled === 3);
    await expectStalled();
  });
});

describe('@golevelup/nestjs-rabbitmq', () => {
  async function start(edits: Edits = {}): Promise<void> {
    const given = { ...(await guide.providers()), Counted, Nack };
    const { PaymentsModule } = await guide.run('class PaymentsSubscriber', given, { ...settings(), ...edits });
    await guide.start(PaymentsModule!);
  }

  consumerCases(guide, { start, publish: send, remaining });

  it('leaves a failed message in the retry queue until its delay has passed', async () => {
    await start(SLOW_RETRY);
    await send([{}]);
    await until(async () => (await ready('payments.retry')) === 1);
    expect(guide.ledger.calls).toBe(1);
  });

  it('control: an idempotent handler that returns a Nack never runs again', async () => {
    await start({
      'async onPayment': "@Counted @Idempotent('handler:<payment.id>') async onPayment",
      'await this.invoices.issue(payment)': 'return this.invoices.issue(payment).catch(() => new Nack(true))',
      'Behavior.NACK': 'Behavior.REQUEUE',
    });
    await send(payments('a', 'missing'));
    await until(() => handled >= 20);
    expect(guide.ledger).toMatchObject({ calls: 1, invoices: [] });
  });
});
