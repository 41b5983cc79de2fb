import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import type { Outcome as Found } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { settings } from '../instance/lock.options.js';
import type { Play, Run } from '../harness/play.js';

/** How each protection is run: by which route, and whether the database has its unique index. */
const WAYS: Readonly<Record<string, readonly [route: string, constraint: boolean]>> = {
  unprotected: ['unprotected', false],
  'without-lock': ['without-lock', true],
  'without-record': ['without-record', true],
  'without-constraint': ['', false],
  'all-layers': ['', true],
};

export const paymentCallback: Play = {
  name: 'payment-callback',
  title: 'Payment callback: one paid order, many notices of it at once',
  why: 'The payment provider delivers its notice to several instances at once. Each of them finds an unshipped order and ships it.',
  lesson:
    'Use all three layers: the lock serializes the notices, the record detects a redelivery, and the constraint holds if both fail.',
  protections: [
    { name: 'unprotected', title: 'no layer', faultExpected: true },
    { name: 'without-lock', title: 'record, constraint', faultExpected: false },
    { name: 'without-record', title: 'lock, constraint', faultExpected: false },
    { name: 'without-constraint', title: 'lock, record', faultExpected: false },
    { name: 'all-layers', title: 'lock, record, constraint', faultExpected: false },
  ],
  fault: 'extra',
  settings: settings('an address check takes 100 ms'),
  figures: [
    { name: 'notices', title: 'notices' },
    { name: 'shipments', title: 'shipments' },
    { name: 'foundShipped', title: 'already shipped' },
    { name: 'noticeKnown', title: 'duplicate' },
    { name: 'refused', title: 'refused' },
  ],

  async play(run, protection) {
    const [route, constraint] = WAYS[protection]!;
    await setConstraint(run, constraint);
    const orderId = `order-${randomUUID().slice(0, 8)}`;
    run.watch({
      locks: [`order:${orderId}`],
      data: async () => ({ shipments: await shipmentsOf(run, orderId) }),
    });

    run.step('The provider sends two notices of one payment, each of them six times, all at once');
    const ids = [randomUUID(), randomUUID()];
    const send = async (id: string): Promise<Found> => {
      const { body } = await run.post(`payment-callback/${route}`, { id, orderId });
      return (JSON.parse(body) as { outcome: Found }).outcome;
    };
    const outcomes = await Promise.all(Array.from({ length: 12 }, (_, index) => send(ids[index % 2]!)));
    run.step('… and one of them again, later');
    outcomes.push(await send(ids[0]!));

    const shipments = await shipmentsOf(run, orderId);
    const count = (outcome: Found): number => outcomes.filter((each) => each === outcome).length;
    return {
      figures: {
        notices: outcomes.length,
        shipments,
        foundShipped: count('already shipped'),
        noticeKnown: count('duplicate notice'),
        refused: count('refused by the constraint'),
      },
      faults: Math.max(0, shipments - 1),
      problems: [...problemsOf(protection, outcomes)],
    };
  },
};

/** A layer that does nothing would not show in the shipments: the others replace it. */
function* problemsOf(protection: string, outcomes: readonly Found[]): Generator<string> {
  if (!outcomes.includes('shipped')) yield 'the order was not shipped';
  if (protection === 'unprotected') return;
  const met = outcomes.includes('duplicate notice') || outcomes.includes('refused by the constraint');
  if (protection !== 'without-lock' && met) yield 'notices met although there is a lock';
  if (protection === 'without-lock' && !outcomes.includes('duplicate notice')) yield 'the record knew no notice';
}

async function setConstraint({ db }: Run, wanted: boolean): Promise<void> {
  await sql`DELETE FROM shipment`.execute(db);
  await (
    wanted
      ? sql`CREATE UNIQUE INDEX IF NOT EXISTS one_shipment_per_order ON shipment (order_id)`
      : sql`DROP INDEX IF EXISTS one_shipment_per_order`
  ).execute(db);
}

async function shipmentsOf({ db }: Run, orderId: string): Promise<number> {
  const { rows } = await sql`SELECT id FROM shipment WHERE order_id = ${orderId}`.execute(db);
  return rows.length;
}
