import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { Controller, Get, Injectable, Param, type DynamicModule, type INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { inspect } from 'node:util';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import { LockService } from '../../../lib/index.js';
import { openTelemetry } from '../../../lib/integrations/opentelemetry/index.js';
import { memoryRecords } from '../../../lib/stores/memory/index.js';
import { manualClock } from '../../../lib/testing/index.js';
import { failureOf } from '../../support/failure.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { lockModule } from '../../support/nest/application.js';
import { listen } from '../../support/nest/platforms.js';
import { TelemetrySdk } from '../../support/telemetry-sdk.js';
import { Gate } from '../../support/time.js';

/** Private data in keys, scopes and names, which no metric may contain. */
const SECRET = 'jane.doe';
const CALLS = 'distributed_lock.idempotency.calls';
const DUPLICATES = 'distributed_lock.idempotency.possible_duplicates';

@Injectable()
class Payments {
  readonly tenant = SECRET;

  @Idempotent('pay:<this.tenant>:<0>', { store: 'other' })
  async pay(_id: string): Promise<void> {}
}

@Controller()
class Orders {
  @Get('orders/:id')
  @Idempotent(header('Idempotency-Key', { scope: () => SECRET }))
  async order(@Param('id') id: string): Promise<string> {
    return id;
  }
}

let sdk: TelemetrySdk;
let app: INestApplication | undefined;

beforeEach(() => {
  sdk = new TelemetrySdk();
  sdk.register();
});

afterEach(async () => {
  await app?.close();
  app = undefined;
  const exported = inspect(await sdk.points(), { depth: 12, maxArrayLength: null });
  await sdk.shutdown();
  expect(exported).not.toContain(SECRET);
});

async function start(...imports: DynamicModule[]): Promise<INestApplication> {
  const module = Test.createTestingModule({ imports, providers: [Payments], controllers: [Orders] });
  return (app = await (await module.setLogger(silent).compile()).createNestApplication().init());
}

const idempotencyModule = (options: object) =>
  IdempotencyModule.forRoot({ records: { default: memoryRecords(), other: memoryRecords() }, ...options });

/** Returns the values of a counter, by its outcome or reason. */
async function valuesOf(counter: string, from = sdk): Promise<Record<string, number>> {
  const points = (await from.points()).filter(({ name }) => name === counter);
  const label = counter === CALLS ? 'distributed_lock.outcome' : 'distributed_lock.duplicate.reason';
  return Object.fromEntries(points.map(({ attributes, value }) => [attributes[label], value]));
}

it('counts every outcome and every kind of possible duplicate, without LockModule and without spans', async () => {
  const clock = manualClock();
  const records = memoryRecords({ clock });
  const options = { records: { default: records, other: memoryRecords() }, clock, wait: 0, lockTtl: 1_000 };
  const idempotency = (await start(idempotencyModule({ ...options, telemetry: openTelemetry() }))).get(
    IdempotencyService,
  );
  const run = (key: string, given = {}, callback: () => unknown = () => 1) =>
    idempotency.run(`${SECRET}:${key}`, given, callback);

  await run('a');
  expect([await valuesOf(CALLS), await valuesOf(DUPLICATES)]).toEqual([
    { executed: 1, unavailable: 0 },
    { leaseLost: 0, maxHold: 0, notRecorded: 0, takeover: 0 },
  ]);

  await run('a');
  await run('a');
  await failureOf(run('a', { fingerprint: 'other' }));
  await failureOf(run('a', { signal: AbortSignal.abort() }));
  await run('b', {}, () => new URLSearchParams());
  await failureOf(run('b'));
  const gate = new Gate();
  const hung = run('c', { maxHold: '100ms' }, () => gate.pass());
  await gate.reached;
  await failureOf(run('c'));
  await clock.advance(100);
  gate.open();
  await hung;
  // Empties the memory store.
  await run('d', {}, () => records.close());
  jest.spyOn(records, 'complete').mockRejectedValue(new Error('down'));
  await Promise.all([run('e'), clock.advance(5_000)]);
  jest.spyOn(records, 'acquire').mockRejectedValue(new Error('down'));
  await failureOf(run('f'));

  expect([await valuesOf(CALLS), await valuesOf(DUPLICATES), sdk.spans]).toEqual([
    { executed: 5, replayed: 2, conflict: 1, mismatch: 1, notReplayable: 1, unavailable: 1, cancelled: 1 },
    { leaseLost: 1, maxHold: 1, notRecorded: 1, takeover: 0 },
    [],
  ]);
});

it('has one series for all keys of an operation', async () => {
  const application = await start(idempotencyModule({ telemetry: openTelemetry() }));
  const url = await listen(application);
  for (const id of [`${SECRET}-1`, `${SECRET}-2`]) {
    await application.get(IdempotencyService).run(id, () => 1);
    await application.get(Payments).pay(id);
    await fetch(`${url}/orders/${id}`, { headers: { connection: 'close', 'Idempotency-Key': id } });
  }
  const series = (store: string, operation?: string) => ({
    name: CALLS,
    value: 2,
    attributes: {
      'distributed_lock.store': store,
      'distributed_lock.backend': 'memory',
      'distributed_lock.operation': operation,
      'distributed_lock.outcome': 'executed',
    },
  });
  expect((await sdk.points()).filter(({ value }) => value > 0)).toEqual([
    series('default'),
    series('other', 'pay:<this.tenant>:*'),
    series('default', 'GET /orders/:id'),
  ]);
});

it.each([
  { modules: ['locks', 'idempotency'], counted: [true, true] },
  { modules: ['locks'], counted: [true, false] },
  { modules: ['idempotency'], counted: [false, true] },
])(
  'one value of openTelemetry() counts the calls of the modules that have it: $modules',
  async ({ modules, counted }) => {
    const telemetry = openTelemetry();
    const optionsOf = (name: string) => (modules.includes(name) ? { telemetry } : {});
    const application = await start(lockModule(optionsOf('locks')), idempotencyModule(optionsOf('idempotency')));
    await application.get(IdempotencyService).run('k', () => application.get(LockService).withLock('k', () => 1));
    const once = (await sdk.points()).filter(({ value }) => value === 1).map(({ name }) => name);
    expect([once.includes('distributed_lock.acquired'), once.includes(CALLS)]).toEqual(counted);
  },
);

it('follows the options metrics and meterProvider', async () => {
  const other = new TelemetrySdk();
  for (const options of [{ metrics: false }, { meterProvider: other.meterProvider }]) {
    const application = await start(idempotencyModule({ telemetry: openTelemetry(options) }));
    await application.get(IdempotencyService).run('k', () => 1);
    await application.close();
  }
  expect([await sdk.points(), await valuesOf(CALLS, other)]).toMatchObject([[], { executed: 1 }]);
  await other.shutdown();
});

it('refuses a telemetry that is not the result of openTelemetry()', async () => {
  const error = await failureOf(start(idempotencyModule({ telemetry: openTelemetry })));
  expect(error.message).toMatch(/^IdempotencyModule: telemetry is a function, but must be the result of openTelemetry/);
});
