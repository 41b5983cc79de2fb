import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { ACCEPT_TIMEOUT_MS } from '../harness/client.js';
import { settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

const BALANCE = 10_000;
/** One transfer from Bob outweighs all of Ann's together, so lost updates in opposite directions cannot cancel out. */
const POINTS = { fromAnn: 1, fromBob: 100 } as const;

const ROUTES: Readonly<Record<string, string>> = {
  unprotected: 'transfers/unprotected',
  'one-by-one': 'transfers/one-by-one',
  together: 'transfers',
};

export const transfer: Play = {
  name: 'transfer',
  title: 'Transfer: points move between two accounts, in both directions at once',
  why: 'Without a lock, two transfers read the same balance, and the second overwrites the first. With nested locks, opposite transfers deadlock until they time out.',
  lesson: 'Acquire all locks in one call. It sorts the keys, so opposite transfers cannot deadlock.',
  protections: [
    { name: 'unprotected', title: 'no lock', faultExpected: true },
    { name: 'one-by-one', title: 'two nested locks', faultExpected: true },
    { name: 'together', title: 'both locks in one call', faultExpected: false },
  ],
  fault: 'faults',
  settings: `${settings('nested locks wait 500 ms', `a connection to a killed instance is retried after ${ACCEPT_TIMEOUT_MS / 1_000} s`)} A fault is a transfer that does not complete, or a balance that is wrong.`,
  figures: [
    { name: 'transfers', title: 'transfers' },
    { name: 'done', title: 'completed' },
    { name: 'stuck', title: 'timed out' },
    { name: 'lost', title: 'lost', rare: true },
    { name: 'wrong', title: 'balance error' },
    { name: 'rate', title: 'throughput', unit: '/s' },
  ],

  play: (run, protection) => transferBothWays(run, ROUTES[protection]!),
};

/** Sends concurrent transfers in both directions. */
async function transferBothWays(run: Run, route: string): Promise<Outcome> {
  const [there, back] = run.quick ? [30, 20] : [60, 40];
  const [ann, bob] = ['ann', 'bob'].map((name) => `${name}-${randomUUID().slice(0, 8)}`) as [string, string];
  for (const id of [ann, bob]) await sql`INSERT INTO account (id, points) VALUES (${id}, ${BALANCE})`.execute(run.db);
  run.watch({
    locks: [`account:${ann}`, `account:${bob}`],
    data: async () => {
      const [ofAnn, ofBob] = await balances(run, ann, bob);
      return {
        Ann: ofAnn.points,
        'Ann, expected': ofAnn.expected,
        Bob: ofBob.points,
        'Bob, expected': ofBob.expected,
      };
    },
  });

  const gainOfAnn = back * POINTS.fromBob - there * POINTS.fromAnn;
  run.step(
    `Each has ${format(BALANCE)} points. Ann sends ${there} × ${POINTS.fromAnn}, and Bob ${back} × ${POINTS.fromBob}`,
  );
  run.step(
    `If all complete, Ann ends with ${format(BALANCE + gainOfAnn)}, and Bob with ${format(BALANCE - gainOfAnn)}`,
  );
  const start = performance.now();
  const answers = await Promise.all(
    Array.from({ length: there + back }, async (_, index) => {
      const [from, to, points] = index % 5 < 3 ? [ann, bob, POINTS.fromAnn] : [bob, ann, POINTS.fromBob];
      const id = randomUUID();
      return { id, ...(await run.post(`points/${route}`, { id, from, to, points })) };
    }),
  );
  const seconds = (performance.now() - start) / 1_000;

  // The database decides, because the retry of a transfer that a killed instance has completed can still time out.
  const completed = await transfersFrom(run, ann, bob);
  const open = answers.filter(({ id }) => !completed.has(id));
  const stuck = open.filter(({ status }) => status === 423).length;
  const done = completed.size;
  const [ofAnn, ofBob] = await balances(run, ann, bob);
  const describe = ({ points, expected }: Balance): string =>
    `should have ${format(expected)} and has ${format(points)}`;
  run.step(`After ${done} of ${answers.length} transfers, Ann ${describe(ofAnn)}. Bob ${describe(ofBob)}`);
  const errors = [ofAnn, ofBob].map(({ points, expected }) => Math.abs(points - expected));
  const wrong = errors.reduce((sum, error) => sum + error);
  return {
    figures: {
      transfers: answers.length,
      done,
      stuck,
      lost: open.length - stuck,
      wrong,
      rate: Math.round(done / seconds),
    },
    faults: open.length + errors.filter((error) => error > 0).length,
  };
}

const format = (points: number): string => points.toLocaleString('en');

interface Balance {
  readonly points: number;
  /** What the completed transfers add up to. */
  readonly expected: number;
}

/** Reads both balances and their transfers in one statement, so that they belong to the same moment. */
async function balances({ db }: Run, ann: string, bob: string): Promise<[Balance, Balance]> {
  const { rows } = await sql<{ id: string; points: number; gain: unknown }>`SELECT id, points,
    (SELECT COALESCE(SUM(CASE WHEN to_account = account.id THEN transfer.points ELSE -transfer.points END), 0)
      FROM transfer WHERE from_account IN (${ann}, ${bob})) AS gain
    FROM account WHERE id IN (${ann}, ${bob})`.execute(db);
  const of = (account: string): Balance => {
    const { points, gain } = rows.find(({ id }) => id === account)!;
    return { points, expected: BALANCE + Number(gain) };
  };
  return [of(ann), of(bob)];
}

async function transfersFrom({ db }: Run, ann: string, bob: string): Promise<Set<string>> {
  const { rows } = await sql<{ id: string }>`SELECT id FROM transfer WHERE from_account IN (${ann}, ${bob})`.execute(
    db,
  );
  return new Set(rows.map(({ id }) => id));
}
