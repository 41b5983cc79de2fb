// Follows the encryption procedures of the idempotency reference, with old and new instances on one record store.
import { beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { INestApplication, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  IdempotencyModule,
  IdempotencyService,
  type IdempotencyEncryption,
  type RecordStore,
} from 'nestjs-distributed-lock/idempotency';
import { memoryRecords } from 'nestjs-distributed-lock/memory';
import { manualClock, type ManualClock } from 'nestjs-distributed-lock/testing';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import request from 'supertest';
import { useCleanUps } from '../../support/clean-ups.js';
import { classesOf, exampleWith } from '../../support/documentation.js';
import { silent } from '../../support/fakes/silent-logger.js';

const RETAIN = '24h';
const [k1, k2] = [randomBytes(32).toString('base64'), randomBytes(32).toString('base64')];

/** Returns the value of `encryption` in each numbered step of a section. */
function stepsOf(heading: string): IdempotencyEncryption[] {
  const sections = readFileSync('docs/reference/idempotency.md', 'utf8').split(/^#+ /m);
  const section = sections.find((text) => text.startsWith(heading))!;
  return [...section.matchAll(/^\d\. .*`(\{ keys: .+?)`/gm)].map(([, code]) =>
    new Function('k1', 'k2', `return ${code}`)(k1, k2),
  );
}

const [keyAdded, allowingUnencrypted, encrypted] = stepsOf('Turning it on');
const [newKeyAdded, newKeyUsed, oldKeyRemoved] = stepsOf('Rotating a key');

const cleanUps = useCleanUps();
let controller: Type;
let clock: ManualClock;
let records: RecordStore;
/** The response to each order whose record has not expired. */
let responses: Map<number, unknown>;
let orders: number;
let runs: number;

beforeAll(async () => {
  controller = (await classesOf(exampleWith('RefundsController', 'docs/guides/idempotency.md'))).RefundsController!;
}, 60_000);
beforeEach(() => {
  clock = manualClock();
  records = memoryRecords({ clock });
  responses = new Map();
  [orders, runs] = [0, 0];
});

/** Starts an instance with the controller of the guide. */
async function start(encryption?: IdempotencyEncryption): Promise<INestApplication> {
  const options = { records, retain: RETAIN, scope: () => 'ada', ...(encryption && { encryption }) } as const;
  const module = await Test.createTestingModule({
    imports: [IdempotencyModule.forRoot(options)],
    controllers: [controller],
  })
    .setLogger(silent)
    .compile();
  const app = module.createNestApplication();
  cleanUps.push(() => app.close());
  app.get(IdempotencyService).on('executed', () => void (runs += 1));
  await app.listen(0, '127.0.0.1');
  return app;
}

const refund = (app: INestApplication, order: number) => request(app.getHttpServer()).post(`/orders/${order}/refund`);

async function refundNewOrder(app: INestApplication): Promise<number> {
  const order = (orders += 1);
  responses.set(order, (await refund(app, order).expect(201)).body);
  return order;
}

/** Each instance refunds a new order, and then replays every record, whichever instance has written it. */
async function serve(...instances: INestApplication[]): Promise<void> {
  for (const app of instances) await refundNewOrder(app);
  for (const app of instances) {
    for (const [order, body] of responses) expect((await refund(app, order).expect(201)).body).toEqual(body);
  }
  expect(runs).toBe(orders);
}

/** Runs a new instance beside the old one, and then alone. */
async function deploy(old: INestApplication, encryption?: IdempotencyEncryption): Promise<INestApplication> {
  const app = await start(encryption);
  await serve(old, app);
  await serve(app);
  return app;
}

/** Lets the records so far expire, while `app` writes another that outlives them. */
async function waitForRetain(app: INestApplication): Promise<void> {
  await clock.advance('1h');
  responses.clear();
  await serve(app);
  await clock.advance('23h');
}

describe('turning encryption on', () => {
  it('replays every record during each deploy and each rollback', async () => {
    let app = await start();
    for (const step of [keyAdded, undefined, keyAdded, allowingUnencrypted, keyAdded, allowingUnencrypted])
      app = await deploy(app, step);
    await waitForRetain(app);
    app = await deploy(app, encrypted);
    await deploy(app, allowingUnencrypted);
  });
});

describe('rotating a key', () => {
  it('replays every record during each deploy and each rollback', async () => {
    let app = await start(encrypted);
    await serve(app);
    for (const step of [newKeyAdded, encrypted, newKeyAdded, newKeyUsed, newKeyAdded, newKeyUsed])
      app = await deploy(app, step);
    await waitForRetain(app);
    for (const step of [oldKeyRemoved, newKeyUsed, newKeyAdded]) app = await deploy(app, step);
  });

  it('keeps the unencrypted records, if allowUnencrypted is kept', async () => {
    await serve(await start());
    let app = await start(allowingUnencrypted);
    for (const step of [newKeyAdded, newKeyUsed]) app = await deploy(app, { ...step!, allowUnencrypted: true });
  });
});

it.each([
  ['the first key is used before every instance has it, or a rollback removes it', allowingUnencrypted, undefined],
  ['allowUnencrypted is removed too early', undefined, encrypted],
  ['a key is used before every instance has it, or a rollback removes it', newKeyUsed, encrypted],
  ['the old key is removed too early', newKeyAdded, oldKeyRemoved],
])('a repeat receives 410, and does not run, if %s', async (_, ofWriter, ofReader) => {
  const [writer, reader] = [await start(ofWriter), await start(ofReader)];
  const order = await refundNewOrder(writer);
  await refund(reader, order).expect(410);
  await serve(writer);
});

it('refuses to start with no current key, unless unencrypted records are allowed', async () => {
  await expect(start({ ...keyAdded!, allowUnencrypted: false })).rejects.toThrow('Set allowUnencrypted too');
});
