import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type { FinalReply } from '../harness/client.js';
import { settings } from '../instance/lock-options.js';
import type { Play, Run } from '../harness/play.js';

const BUCKETS = 10;
const HOLDER_TIMEOUT_MS = 5_000;
const WARM_UP = 60;
/** How long a buyer waits before retrying. A connection can be lost when its instance is killed. */
const REQUEST_TIMEOUT_MS = 8_000;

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
    { name: 'lock-holder-killed', title: '… holder killed', faultExpected: false },
    { name: 'buckets', title: `${BUCKETS} buckets, ${BUCKETS} locks`, faultExpected: false },
    { name: 'update', title: 'one UPDATE, no lock', faultExpected: false },
  ],
  fault: 'oversold',
  settings: settings('a payment takes 10 ms'),
  figures: [
    { name: 'stock', title: 'stock' },
    { name: 'sold', title: 'sold' },
    { name: 'refused', title: 'refused' },
    { name: 'gaveUp', title: 'timed out', rare: true },
    { name: 'rate', title: 'rate', unit: '/s' },
    { name: 'median', title: 'median', unit: 'ms' },
    { name: 'p99', title: 'p99', unit: 'ms' },
  ],

  async play(run, protection) {
    const [buyers, stock] = run.quick ? [90, 30] : [300, 100];
    const kills = protection === 'lock-holder-killed';
    const strategy = kills ? 'lock' : protection;
    run.step(`${WARM_UP} requests for another item warm up the code`);
    await buy(run, await newItem(run, 0), strategy, purchaseIds(WARM_UP));

    const item = await newItem(run, stock, protection === 'buckets' ? BUCKETS : undefined);
    run.watch({ locks: [`stock:${item}`], data: async () => ({ ...(await stateOf(run, item)) }) });
    run.step(`${buyers} buyers for ${stock} items`);
    const ids = purchaseIds(buyers);
    const start = performance.now();
    const [answers, killed] = await Promise.all([
      buy(run, item, strategy, ids),
      // The page polls every 100 ms, so enough of the sale must remain to show the next holder.
      kills && killInMidSale(run, item, 0.3 * stock),
    ]);
    const seconds = (performance.now() - start) / 1_000;
    if (kills) await buy(run, item, strategy, idsOf(answers, ids));

    const { sold } = await stateOf(run, item);
    const confirmed = idsOf(answers, ids).length;
    const times = answers.map(({ time }) => time);
    const answered = (wanted: number): number => answers.filter(({ status }) => status === wanted).length;
    const gaveUp = answered(423);
    return {
      figures: {
        stock,
        sold,
        refused: answered(409),
        ...(gaveUp > 0 && { gaveUp }),
        rate: Math.round(buyers / seconds),
        median: Math.round(quantile(times, 0.5)),
        p99: Math.round(quantile(times, 0.99)),
      },
      faults: Math.max(0, sold - stock),
      problems: [
        ...(kills && !killed ? ['nobody held the lock'] : []),
        ...(sold < stock ? [`only ${sold} of ${stock} items were sold`] : []),
        ...(confirmed === sold ? [] : [`${confirmed} purchases were confirmed, but ${sold} were recorded`]),
      ],
    };
  },
};

async function newItem({ db }: Run, stock: number, buckets?: number): Promise<string> {
  const item = `item-${randomUUID().slice(0, 8)}`;
  const parts = buckets === undefined ? [item] : Array.from({ length: buckets }, (_, index) => `${item}/${index}`);
  for (const id of parts) {
    await sql`INSERT INTO item (id, stock) VALUES (${id}, ${stock / parts.length})`.execute(db);
  }
  return item;
}

const purchaseIds = (count: number): string[] => Array.from({ length: count }, () => randomUUID());

function buy(run: Run, item: string, strategy: string, ids: readonly string[]): Promise<FinalReply[]> {
  return Promise.all(ids.map((id) => run.post(`flash-sale/${item}/${strategy}`, { id }, REQUEST_TIMEOUT_MS)));
}

async function killInMidSale(run: Run, item: string, sold: number): Promise<boolean> {
  while ((await stateOf(run, item)).sold < sold) await setTimeout(10, undefined, { signal: run.signal });
  return killHolder(run, `stock:${item}`);
}

const idsOf = (answers: readonly FinalReply[], ids: readonly string[]): string[] =>
  ids.filter((_, index) => answers[index]!.status === 201);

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
    const holder = await holderOf(run, key);
    if (holder !== undefined) {
      // The lock changes holders within milliseconds, so pause the holder and check again before killing it.
      run.cluster.pause(holder);
      if ((await holderOf(run, key)) === holder) {
        run.step(`${holder} holds the lock and is killed`);
        await run.cluster.kill(holder);
        await run.cluster.start();
        return true;
      }
      run.cluster.resume(holder);
    }
    await setTimeout(5, undefined, { signal: run.signal });
  }
  return false;
}

async function holderOf({ locks, cluster }: Run, key: string): Promise<string | undefined> {
  // An instance that was paused during a write may block the store.
  const found = await locks.inspect(key).catch(() => undefined);
  return cluster.instances.find(({ name }) => name === found?.holder)?.name;
}

/** Returns the nearest-rank quantile: `quantile(times, 0.99)` is the 99th percentile. */
function quantile(values: readonly number[], share: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.max(0, Math.ceil(share * sorted.length) - 1)] ?? NaN;
}
