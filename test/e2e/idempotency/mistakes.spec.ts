// A mistake in an idempotent method fails at once and visibly, without a second run or a wrong result.
import { afterEach, describe, expect, it } from '@jest/globals';
import { ConflictException, Controller, Injectable, Param, Post, type ModuleMetadata } from '@nestjs/common';
import { EventPattern, MessagePattern, Transport } from '@nestjs/microservices';
import { Test, type TestingModule } from '@nestjs/testing';
import { defer, lastValueFrom, range, toArray } from 'rxjs';
import request from 'supertest';
import { IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { freePort } from '../../../tools/servers/ports.js';
import { failureOf } from '../../support/failure.js';
import { ErrorLog } from '../../support/nest/application.js';
import { clientOf } from '../../support/nest/rpc-client.js';
import { elapse, Gate, until } from '../../support/time.js';

const closing: (() => unknown)[] = [];
let log: ErrorLog;
let runs: number;

afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

function compile(metadata: ModuleMetadata): Promise<TestingModule> {
  [log, runs] = [new ErrorLog(), 0];
  const imports = [IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords(), wait: '1h' })];
  return Test.createTestingModule({ imports, ...metadata })
    .setLogger(log)
    .compile();
}

async function start(metadata: ModuleMetadata = {}) {
  const app = await (await compile(metadata)).createNestApplication().init();
  closing.push(() => app.close());
  return app;
}

it('replays the errorCode of an exception', async () => {
  const idempotency = (await start()).get(IdempotencyService);
  const refuse = () => Promise.reject(new ConflictException('sold out', { errorCode: `STOCK_${(runs += 1)}` }));
  const call = () => failureOf(idempotency.run('k', { storeIf: () => true }, refuse));
  expect([await call(), await call()]).toMatchObject([{ errorCode: 'STOCK_1' }, { errorCode: 'STOCK_1' }]);
});

describe('a call with the key of a running call that has made it', () => {
  @Controller()
  class Payments {
    @Post(':id')
    @Idempotent('pay:<id>')
    async pay(@Param('id') id: string): Promise<string> {
      runs += 1;
      return runs === 1 ? this.pay(id) : 'paid';
    }
  }

  it('fails at once, and leaves the key free', async () => {
    const payments = (await start({ providers: [Payments] })).get(Payments);
    await expect(payments.pay('7')).rejects.toThrow('would wait for itself');
    expect(await payments.pay('7')).toBe('paid');
  });

  it('fails at once on a route', async () => {
    const app = await start({ controllers: [Payments] });
    await request(app.getHttpServer()).post('/7').expect(500);
    expect(String(log.errors[0])).toContain('would wait for itself');
  });

  it('fails at once through a call with another key', async () => {
    const idempotency = (await start()).get(IdempotencyService);
    const nested = idempotency.run('a', () => idempotency.run('b', () => idempotency.run('a', () => 1)));
    await expect(nested).rejects.toThrow('would wait for itself');
  });

  it('is an ordinary repeat once that call has ended', async () => {
    const idempotency = (await start()).get(IdempotencyService);
    const gate = new Gate();
    let retry: Promise<string> | undefined;
    const first = idempotency.run('k', () => {
      retry = gate.pass().then(() => idempotency.run('k', () => 'retried'));
      throw new Error('down');
    });
    await expect(first).rejects.toThrow('down');
    gate.open();
    expect(await retry).toBe('retried');
  });
});

describe('an Observable that the declaration does not show', () => {
  const emit = (count: number) => defer(() => ((runs += 1), range(1, count)));

  @Controller()
  class Reports {
    @MessagePattern('rows')
    @Idempotent('rows:<count>', { scope: 'global' })
    rows(count: number) {
      return emit(count);
    }

    @EventPattern('build')
    @Idempotent('build:<count>')
    build(count: number) {
      return emit(count);
    }

    @Post(':count')
    @Idempotent('last:<count>')
    last(@Param('count') count: string) {
      return emit(Number(count));
    }
  }

  async function connect() {
    const transport = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    const app = (await compile({ controllers: [Reports] })).createNestMicroservice({ ...transport, logger: log });
    await app.listen();
    const client = clientOf(transport);
    closing.push(
      () => client.close(),
      () => app.close(),
    );
    return client;
  }

  it('fails a message whose reply would lack values, and does not run again', async () => {
    const client = await connect();
    const ask = (count: number) => lastValueFrom(client.send('rows', count).pipe(toArray()));
    await expect(ask(3)).rejects.toMatchObject({ status: 'error' });
    await expect(ask(3)).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
    expect(log.errors.join()).toContain('emitted 3 values');
    expect([await ask(1), await ask(1)]).toEqual([[1], [1]]);
    expect(runs).toBe(2);
  });

  it('fails the call of a service', async () => {
    @Injectable()
    class Rows {
      @Idempotent('rows:<count>')
      read(count: number) {
        return emit(count);
      }
    }
    await expect((await start({ providers: [Rows] })).get(Rows).read(2)).rejects.toThrow('End it with toArray()');
  });

  it('is consumed where Nest uses at most its last value', async () => {
    const app = await start({ controllers: [Reports] });
    for (const _ of [1, 2]) await request(app.getHttpServer()).post('/3').expect(201, '3');
    expect(runs).toBe(1);

    (await connect()).emit('build', 3);
    await until(() => runs === 1);
    await elapse(20);
    expect([...log.errors, ...log.warnings]).toEqual([]);
  });
});
