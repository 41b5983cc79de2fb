import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type { Outcome as Found } from '../../../../sample-app/src/payment-callback/notice.dto.js';
import { settings } from '../instance/lock-options.js';
import type { Play, Run } from '../harness/play.js';

const BURST = 12;
const ADDRESS_CHECK_MS = 100;

const STRATEGIES: Readonly<Record<string, readonly [route: string, table: string]>> = {
  unprotected: ['unprotected', 'unconstrained_shipment'],
  'without-lock': ['without-lock', 'shipment'],
  'without-record': ['without-record', 'shipment'],
  'without-constraint': ['without-constraint', 'unconstrained_shipment'],
  'all-layers': ['', 'shipment'],
};

export const paymentCallback: Play = {
  name: 'payment-callback',
  title: 'Payment callback: three orders, and three ways to ship one too many',
  why: `The provider sends a burst of ${BURST} notices for the first order. It redelivers the notices of the second after the customer has cancelled. The third is shipped manually while its notice is being handled.`,
  lesson:
    'Use all three layers, because each stops what the other two let through. The lock keeps concurrent notices from repeating the work, the idempotency record recognizes a notice whose effect is gone, and the unique constraint stops a writer that takes no lock.',
  protections: [
    { name: 'unprotected', title: 'no protection', faultExpected: true },
    { name: 'without-lock', title: 'without the lock', faultExpected: true },
    { name: 'without-record', title: 'without the record', faultExpected: true },
    { name: 'without-constraint', title: 'without the constraint', faultExpected: true },
    { name: 'all-layers', title: 'all three layers', faultExpected: false },
  ],
  fault: 'faults',
  settings: `${settings(`an address check takes ${ADDRESS_CHECK_MS} ms`)} A fault is a shipment too many, or a second check in the burst or for one delivery, because the shop pays for each.`,
  figures: [
    { name: 'checks', title: 'extra checks in burst' },
    { name: 'later', title: 'extra checks later', rare: true },
    { name: 'burst', title: 'burst duplicates' },
    { name: 'cancelled', title: 'cancelled but shipped' },
    { name: 'manual', title: 'manual duplicates' },
  ],

  async play(run, protection) {
    const orders = [1, 2, 3].map(() => new Order(run, ...STRATEGIES[protection]!));
    const [first, second, third] = orders as [Order, Order, Order];
    run.watch({
      locks: orders.map(({ id }) => `order:${id}`),
      data: async () => ({
        'checks in burst': first.checkers.length,
        shipments: (await first.shipments()) + (await second.shipments()) + (await third.shipments()),
      }),
    });

    run.step(`Order 1: the provider sends ${BURST} notices at once, under two IDs`);
    const ids = [randomUUID(), randomUUID()];
    const outcomes = await Promise.all(Array.from({ length: BURST }, (_, index) => first.notify(ids[index % 2])));
    const shipped = await first.shipments();
    run.step(`Order 1: address checks: ${first.checkers.length}, shipments: ${shipped}`);

    const notices = [randomUUID(), randomUUID()];
    const deliver = async (): Promise<string> =>
      `"${await second.notify(notices[0])}" and "${await second.notify(notices[1])}"`;
    run.step(`Order 2: the outcomes of its two notices are ${await deliver()}`);
    const wasShipped = (await second.shipments()) > 0;
    await second.cancel();
    run.step('Order 2: the customer has cancelled, and the shipment is deleted');
    run.step(`Order 2: the outcomes of their redeliveries are ${await deliver()}`);

    third.duringCheck = async (instance) => {
      if (!(await third.shipManually())) return;
      run.step(`Order 3: while ${instance} checks the address, support has shipped it without the lock`);
    };
    run.step(`Order 3: the outcome of its notice is "${await third.notify()}"`);

    const figures = {
      checks: Math.max(0, first.checkers.length - 1),
      later: second.repeatedChecks + third.repeatedChecks,
      burst: shipped - 1,
      cancelled: await second.shipments(),
      manual: (await third.shipments()) - 1,
    };
    const isComplete = wasShipped && figures.burst >= 0 && figures.manual >= 0 && !outcomes.includes(undefined);
    return {
      figures,
      faults: Object.values(figures).reduce((sum, count) => sum + Math.max(0, count), 0),
      problems: isComplete ? [] : ['a notice has failed, or a paid order was not shipped'],
    };
  },
};

/** A paid order, with what the provider, the customer and support do to it. */
class Order {
  readonly id = `order-${randomUUID().slice(0, 8)}`;
  /** The instance behind each request that the address service has received for it. */
  readonly checkers: string[] = [];
  /** The checks beyond the first of each notice, if the notices come one at a time. */
  repeatedChecks = 0;
  /** The address service responds when this has finished. */
  duringCheck = (_instance: string): Promise<void> => setTimeout(ADDRESS_CHECK_MS);

  constructor(
    private readonly run: Run,
    private readonly route: string,
    private readonly table: string,
  ) {
    run.partner.onCall(this.id, (call) => {
      this.checkers.push(call.instance);
      void this.duringCheck(call.instance)
        .catch(console.error)
        .then(() => call.answer());
    });
  }

  /** Delivers a notice. Returns `undefined` if the request has failed. */
  async notify(id: string = randomUUID()): Promise<Found | undefined> {
    const checksBefore = this.checkers.length;
    const { body } = await this.run.post(`payment-callback/${this.route}`, { id, orderId: this.id });
    this.repeatedChecks += Math.max(0, this.checkers.length - checksBefore - 1);
    return (JSON.parse(body) as { outcome?: Found }).outcome;
  }

  async cancel(): Promise<void> {
    await sql`DELETE FROM ${sql.table(this.table)} WHERE order_id = ${this.id}`.execute(this.run.db);
  }

  /** Ships the order unless it has a shipment, and returns whether it has done so. */
  async shipManually(): Promise<boolean> {
    if ((await this.shipments()) > 0) return false;
    await sql`INSERT INTO ${sql.table(this.table)} (id, order_id) VALUES (${randomUUID()}, ${this.id})`.execute(
      this.run.db,
    );
    return true;
  }

  async shipments(): Promise<number> {
    const { rows } = await sql`SELECT id FROM ${sql.table(this.table)} WHERE order_id = ${this.id}`.execute(
      this.run.db,
    );
    return rows.length;
  }
}
