import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { setImmediate, setTimeout } from 'node:timers/promises';
import { ACCEPT_TIMEOUT_MS, RESPONSE_TIMEOUT_MS, type FinalReply } from '../harness/client.js';
import { settings } from '../instance/lock-options.js';
import type { Play, Run } from '../harness/play.js';
import { hitHolder, holdersOf } from '../harness/visitor.js';

const BUCKETS = 10;
const HOLDER_TIMEOUT_MS = 5_000;
const WARM_UP = 60;

export const flashSale: Play = {
  name: 'flash-sale',
  title: 'Flash sale: many buyers, few items, three instances',
  why: 'Each instance reads the stock, charges the buyer and writes the new stock. Other purchases happen in between, so the item is oversold.',
  lesson:
    'Prefer a single UPDATE. A lock makes each buyer wait for the earlier payments, so use it only where one statement cannot do the work.',
  protections: [
    { name: 'unprotected', title: 'no lock', faultExpected: true },
    { name: 'local-mutex', title: 'a mutex in each process', faultExpected: true },
    { name: 'lock', title: '@DistributedLock', faultExpected: false },
    { name: 'lock-holder-killed', title: '@DistributedLock, holder killed', faultExpected: false, pauses: true },
    { name: 'buckets', title: `${BUCKETS} stock buckets, a lock each`, faultExpected: false },
    { name: 'update', title: 'one UPDATE, no lock', faultExpected: false },
  ],
  fault: 'oversold',
  settings: `${settings(
    'a payment takes 10 ms',
    `a buyer retries after ${RESPONSE_TIMEOUT_MS / 1_000} s without a response, or after ${ACCEPT_TIMEOUT_MS / 1_000} s if its connection went to a killed instance`,
  )} A payment is extra if its instance was killed or paused before it had finished the purchase.`,
  figures: [
    { name: 'buyers', title: 'buyers' },
    { name: 'stock', title: 'items' },
    { name: 'sold', title: 'sold' },
    { name: 'refused', title: 'rejected' },
    { name: 'gaveUp', title: 'timed out', rare: true },
    { name: 'payments', title: 'extra payments', rare: true },
    { name: 'rate', title: 'throughput', unit: '/s' },
    { name: 'p99', title: 'p99', unit: 'ms' },
  ],

  async play(run, protection) {
    const [buyers, stock] = run.quick ? [90, 30] : [300, 100];
    const kills = protection === 'lock-holder-killed';
    const strategy = kills ? 'lock' : protection;
    run.step('Warming up (not counted)');
    await buy(run, await newItem(run, strategy, 0), strategy, WARM_UP);

    const item = await newItem(run, strategy, stock);
    run.watch({
      locks: [`stock:${item}`],
      data: async () => {
        const { stock: left, sold } = await stateOf(run, item);
        return { 'in stock': left, sold };
      },
    });
    run.step(`${buyers} buyers for ${stock} items`);
    const paymentsBefore = run.cluster.payments;
    const start = performance.now();
    const [answers, killed] = await Promise.all([
      buy(run, item, strategy, buyers),
      // The page polls every 100 ms, so enough of the sale must remain to show the next holder.
      kills && killInMidSale(run, item, 0.3 * stock),
    ]);
    const seconds = (performance.now() - start) / 1_000;

    // The report of the last payment may be read later in this turn of the event loop.
    await setImmediate();
    const { sold } = await stateOf(run, item);
    const times = answers.map(({ time }) => time);
    const answered = (wanted: number): number => answers.filter(({ status }) => status === wanted).length;
    const confirmed = answered(201);
    return {
      figures: {
        buyers,
        stock,
        sold,
        refused: answered(409),
        gaveUp: answered(423),
        payments: run.cluster.payments - paymentsBefore - sold,
        rate: Math.round(buyers / seconds),
        p99: Math.round(quantile(times, 0.99)),
      },
      faults: Math.max(0, sold - stock),
      problems: [
        ...(kills && !killed ? ['no holder was found to kill'] : []),
        ...(sold < stock ? [`only ${sold} of ${stock} items were sold`] : []),
        ...(confirmed === sold ? [] : [`${confirmed} purchases were confirmed, but ${sold} were recorded`]),
      ],
    };
  },
};

async function newItem({ db }: Run, strategy: string, stock: number): Promise<string> {
  const item = `item-${randomUUID().slice(0, 8)}`;
  await sql`INSERT INTO sale (item, strategy) VALUES (${item}, ${strategy})`.execute(db);
  const parts = strategy === 'buckets' ? Array.from({ length: BUCKETS }, (_, index) => `${item}/${index}`) : [item];
  for (const id of parts) {
    await sql`INSERT INTO item (id, stock) VALUES (${id}, ${stock / parts.length})`.execute(db);
  }
  return item;
}

function buy(run: Run, item: string, strategy: string, buyers: number): Promise<FinalReply[]> {
  const purchase = (): Promise<FinalReply> => run.post(`flash-sale/${item}/${strategy}`, { id: randomUUID() });
  return Promise.all(Array.from({ length: buyers }, purchase));
}

async function killInMidSale(run: Run, item: string, sold: number): Promise<boolean> {
  while ((await stateOf(run, item)).sold < sold) await setTimeout(10, undefined, { signal: run.signal });
  return killHolder(run, `stock:${item}`);
}

async function stateOf({ db }: Run, item: string): Promise<{ stock: number; sold: number }> {
  const of = sql`LIKE ${`${item}%`}`;
  const { rows } = await sql<{ stock: unknown; sold: unknown }>`SELECT
    (SELECT SUM(stock) FROM item WHERE id ${of}) AS stock,
    (SELECT COUNT(*) FROM purchase WHERE item ${of}) AS sold`.execute(db);
  return { stock: Number(rows[0]!.stock), sold: Number(rows[0]!.sold) };
}

/** Kills the current holder of a lock and starts a replacement. Returns whether a holder was found. */
async function killHolder(run: Run, key: string): Promise<boolean> {
  const end = performance.now() + HOLDER_TIMEOUT_MS;
  while (performance.now() < end) {
    const [holder] = await holdersOf(run, [key]);
    if (holder !== undefined && (await hitHolder(run, 'kill', holder, [key]))) {
      await run.cluster.start();
      return true;
    }
    await setTimeout(5, undefined, { signal: run.signal });
  }
  return false;
}

/** Returns the nearest-rank quantile: `quantile(times, 0.99)` is the 99th percentile. */
function quantile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? NaN;
}
