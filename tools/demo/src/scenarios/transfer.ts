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
  settings: `${settings('nested locks wait 500 ms', `a connection to a killed instance is retried after ${ACCEPT_TIMEOUT_MS / 1_000} s`)} A fault is a transfer that times out, or a balance that is wrong.`,
  figures: [
    { name: 'transfers', title: 'transfers' },
    { name: 'done', title: 'completed' },
    { name: 'stuck', title: 'timed out' },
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
  run.watch({ locks: [`account:${ann}`, `account:${bob}`], data: () => balances(run, ann, bob) });

  run.step(`${there} transfers from Ann to Bob, ${back} from Bob to Ann`);
  const start = performance.now();
  const answers = await Promise.all(
    Array.from({ length: there + back }, (_, index) => {
      const [from, to, points] = index % 5 < 3 ? [ann, bob, POINTS.fromAnn] : [bob, ann, POINTS.fromBob];
      return run.post(`points/${route}`, { id: randomUUID(), from, to, points });
    }),
  );
  const seconds = (performance.now() - start) / 1_000;
  const stuck = answers.filter(({ status }) => status === 423).length;

  const sent = await transfersFrom(run, ann);
  const received = await transfersFrom(run, bob);
  const now = await balances(run, ann, bob);
  const gainOfAnn = received * POINTS.fromBob - sent * POINTS.fromAnn;
  const errors = [now.Ann - (BALANCE + gainOfAnn), now.Bob - (BALANCE - gainOfAnn)];
  const wrong = errors.reduce((sum, error) => sum + Math.abs(error), 0);
  const done = sent + received;
  const lost = answers.length - stuck - done;
  return {
    figures: { transfers: answers.length, done, stuck, wrong, rate: Math.round(done / seconds) },
    faults: stuck + errors.filter((error) => error !== 0).length,
    problems: lost === 0 ? [] : [`${lost} transfers were neither completed nor timed out`],
  };
}

async function balances({ db }: Run, ann: string, bob: string): Promise<{ Ann: number; Bob: number }> {
  const { rows } = await sql<{ id: string; points: number }>`SELECT id, points FROM account
    WHERE id IN (${ann}, ${bob})`.execute(db);
  const of = (account: string): number => rows.find(({ id }) => id === account)!.points;
  return { Ann: of(ann), Bob: of(bob) };
}

async function transfersFrom({ db }: Run, account: string): Promise<number> {
  const { rows } = await sql`SELECT id FROM transfer WHERE from_account = ${account}`.execute(db);
  return rows.length;
}
