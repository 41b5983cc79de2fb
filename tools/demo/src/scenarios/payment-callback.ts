import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import type { Outcome as Found } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { settings } from '../instance/lock-options.js';
import type { Play, Run } from '../harness/play.js';

/** The route of each strategy, and whether the unique index exists. */
const STRATEGIES: Readonly<Record<string, readonly [route: string, constraint: boolean]>> = {
  unprotected: ['unprotected', false],
  'without-lock': ['without-lock', true],
  'without-record': ['without-record', true],
  'without-constraint': ['', false],
  'all-layers': ['', true],
};

export const paymentCallback: Play = {
  name: 'payment-callback',
  title: 'Payment callback: 13 notices for one paid order',
  why: 'The payment provider delivers its notice to several instances at once. Each of them finds an unshipped order and ships it.',
  lesson:
    'Use all three layers: the lock serializes the notices, the idempotency record detects a redelivery, and the unique constraint holds if both fail.',
  protections: [
    { name: 'unprotected', title: 'no protection', faultExpected: true },
    { name: 'without-lock', title: 'record and constraint', faultExpected: false },
    { name: 'without-record', title: 'lock and constraint', faultExpected: false },
    { name: 'without-constraint', title: 'lock and record', faultExpected: false },
    { name: 'all-layers', title: 'all three layers', faultExpected: false },
  ],
  fault: 'extra shipments',
  settings: settings('an address check takes 100 ms'),
  figures: [
    { name: 'shipments', title: 'shipments' },
    { name: 'foundShipped', title: 'already shipped' },
    { name: 'noticeKnown', title: 'duplicate notice' },
    { name: 'refused', title: 'unique violation' },
  ],

  async play(run, protection) {
    const [route, constraint] = STRATEGIES[protection]!;
    await setConstraint(run, constraint);
    const orderId = `order-${randomUUID().slice(0, 8)}`;
    run.watch({
      locks: [`order:${orderId}`],
      data: async () => ({ shipments: await shipmentsOf(run, orderId) }),
    });

    run.step('The provider sends 12 notices at once: two IDs, six times each');
    const ids = [randomUUID(), randomUUID()];
    const send = async (id: string): Promise<Found> => {
      const { body } = await run.post(`payment-callback/${route}`, { id, orderId });
      return (JSON.parse(body) as { outcome: Found }).outcome;
    };
    const outcomes = await Promise.all(Array.from({ length: 12 }, (_, index) => send(ids[index % 2]!)));
    run.step('The provider redelivers one notice later');
    outcomes.push(await send(ids[0]!));

    const shipments = await shipmentsOf(run, orderId);
    const count = (outcome: Found): number => outcomes.filter((each) => each === outcome).length;
    return {
      figures: {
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

/**
 * Checks that each layer took effect. The shipment count alone would not show that, because the other layers
 * compensate.
 */
function* problemsOf(protection: string, outcomes: readonly Found[]): Generator<string> {
  if (!outcomes.includes('shipped')) yield 'the order was not shipped';
  if (protection === 'unprotected') return;
  const met = outcomes.includes('duplicate notice') || outcomes.includes('refused by the constraint');
  if (protection !== 'without-lock' && met) yield 'notices overlapped despite the lock';
  if (protection === 'without-lock' && !outcomes.includes('duplicate notice')) yield 'the record detected no duplicate';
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
