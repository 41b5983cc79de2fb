import { describe, expect, it } from '@jest/globals';
import { Body, Controller, Inject, Injectable, Post } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { Observable, of } from 'rxjs';
import { DistributedLock, lockKey } from '../../../lib/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { slowAfterFirst } from '../../support/slow.js';

interface Payment {
  readonly order: { readonly id: string };
}

const idOf = ({ order }: Partial<Payment>) => order?.id as string;

@Injectable()
class Payments {
  @DistributedLock('order:<payment.order.id>')
  async pay(payment: Payment): Promise<Payment> {
    return payment;
  }
}

@Controller()
class Shop {
  /** Never set. */
  declare readonly config: { readonly prefix: string };
  @Inject(Payments) private readonly payments!: Payments;

  @Post('template')
  @DistributedLock('order:<0.order.id>')
  async template(@Body() _payment: Payment): Promise<void> {}

  @Post('function')
  @DistributedLock((payment: Payment) => lockKey`order:${idOf(payment)}`)
  async function(@Body() _payment: Payment): Promise<void> {}

  @Post('condition')
  @DistributedLock('order:<0.order.id>', { condition: (payment: Payment) => idOf(payment) !== 'test' })
  async condition(@Body() _payment: Payment): Promise<void> {}

  @Post('faulty-function')
  @DistributedLock(function (this: Shop) {
    return this.config.prefix;
  })
  async faultyFunction(): Promise<void> {}

  @Post('faulty-condition')
  @DistributedLock('shop', {
    condition(this: Shop) {
      return this.config.prefix !== '';
    },
  })
  async faultyCondition(): Promise<void> {}

  @Post('second-lock')
  @DistributedLock('shop')
  @DistributedLock('order:<ctx.body.order.id>')
  async secondLock(): Promise<void> {}

  @Post('stream')
  @DistributedLock('order:<0.order.id>')
  stream(@Body() _payment: Payment): Observable<string> {
    return of('paid');
  }

  @Post('service')
  @DistributedLock('shop')
  service(@Body() payment: Payment): Promise<Payment> {
    return this.payments.pay(payment);
  }
}

const UNUSABLE = [{}, { order: null }, { order: {} }, { order: { id: '' } }, { order: { id: { $ne: 1 } } }];
const cleanUps = useCleanUps();

slowAfterFirst(describe, http1Platforms)('a request without a usable value for a key, on %s', (_, { adapter }) => {
  async function post(path: string, bodies: readonly object[]) {
    const log = new ErrorLog();
    const module = await Test.createTestingModule({
      imports: [lockModule()],
      controllers: [Shop],
      providers: [Payments],
    })
      .setLogger(log)
      .compile();
    const app = module.createNestApplication(adapter(), { logger: log });
    cleanUps.push(() => app.close());
    const url = `${await listen(app)}/${path}`;
    const headers = { 'content-type': 'application/json', connection: 'close' };
    const responses = await Promise.all(
      bodies.map((body) => fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })),
    );
    const texts = await Promise.all(responses.map((response) => response.text()));
    return { statuses: responses.map(({ status }) => status), texts, errors: log.errors, warnings: log.warnings };
  }

  it.each(['template', 'function', 'condition', 'second-lock', 'stream'])(
    'receives 400 from /%s, which is logged once',
    async (path) => {
      expect(await post(path, [...UNUSABLE, { order: { id: '1' } }])).toMatchObject({
        statuses: [...UNUSABLE.map(() => 400), 201],
        errors: [],
        warnings: [expect.stringMatching(/on Shop\.\w+ refused a request with status 400/)],
      });
    },
  );

  it('is told nothing about the key or the method', async () => {
    const { texts } = await post('template', UNUSABLE);
    expect(texts.join()).not.toMatch(/order|Shop/);
  });

  it.each(['faulty-function', 'faulty-condition'])('is not blamed for the bug of /%s', async (path) => {
    const bug = { name: 'TypeError' };
    expect(await post(path, [{}, {}])).toMatchObject({ statuses: [500, 500], errors: [bug, bug], warnings: [] });
  });

  it('is a programming error in a service', async () => {
    expect(await post('service', [{}])).toMatchObject({ statuses: [500], errors: [{ code: 'LOCK_KEY' }] });
  });
});
