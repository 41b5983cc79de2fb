import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { settings } from '../lock-settings.js';
import type { Outcome, Play, Run } from '../play.js';
import { settleTwice, type Settlement } from '../settle-twice.js';

const BALANCE = 1_000;

const SETTLEMENTS: Readonly<Record<string, Settlement>> = {
  'settle-fixed-ttl': { route: 'fixed-ttl', meets: true },
  'settle-renewed': { route: 'renewed', meets: false },
  'settle-paused': { route: 'renewed', meets: true, pause: true },
  'settle-fenced': { route: 'fenced', meets: true, pause: true },
};

export const points: Play = {
  name: 'points',
  title: 'Points: transfers in both directions at once, and settlements that take long',
  lesson:
    'Take all locks in one call, have them renewed while you work, and read and write with the fencing token: nothing else stops the late write of a paused process.',
  protections: [
    { name: 'transfer-unprotected', title: 'transfer: no lock', faultExpected: true },
    { name: 'transfer-one-by-one', title: 'transfer: lock a, then b', faultExpected: true },
    { name: 'transfer-together', title: 'transfer: withLock([a, b])', faultExpected: false },
    { name: 'settle-fixed-ttl', title: 'slow settlement: fixed ttl', faultExpected: true },
    { name: 'settle-renewed', title: 'slow settlement: renewed', faultExpected: false },
    { name: 'settle-paused', title: 'paused holder: lock', faultExpected: true },
    { name: 'settle-fenced', title: 'paused holder: lock, fence', faultExpected: false, needsFencing: true },
  ],
  fault: 'faults',
  settings: settings(),
  figures: [
    { name: 'transfers', title: 'transfers' },
    { name: 'stuck', title: 'deadlocked' },
    { name: 'wrong', title: 'points wrong' },
    { name: 'vouchers', title: 'vouchers' },
    { name: 'refused', title: 'refused' },
    { name: 'rate', title: 'rate', unit: '/s' },
  ],

  async play(run, protection) {
    const settlement = SETTLEMENTS[protection];
    return settlement ? settleTwice(run, settlement) : transfer(run, protection.slice('transfer-'.length));
  },
};

/** More go from Ann to Bob than from Bob to Ann. */
async function transfer(run: Run, route: string): Promise<Outcome> {
  const [there, back] = run.quick ? [30, 20] : [60, 40];
  const [ann, bob] = ['ann', 'bob'].map((name) => `${name}-${randomUUID().slice(0, 8)}`) as [string, string];
  for (const id of [ann, bob]) await sql`INSERT INTO account (id, points) VALUES (${id}, ${BALANCE})`.execute(run.db);
  run.watch({ locks: [`account:${ann}`, `account:${bob}`], data: () => balances(run, ann, bob) });

  run.step(`${there} transfers from Ann to Bob, ${back} from Bob to Ann`);
  const start = performance.now();
  const answers = await Promise.all(
    Array.from({ length: there + back }, (_, index) => {
      const [from, to] = index % 5 < 3 ? [ann, bob] : [bob, ann];
      return run.post(`points/transfer/${route}`, { id: randomUUID(), from, to, points: 1 });
    }),
  );
  const seconds = (performance.now() - start) / 1_000;
  const stuck = answers.filter(({ status }) => status === 423).length;

  const sent = await transfersFrom(run, ann);
  const received = await transfersFrom(run, bob);
  const now = await balances(run, ann, bob);
  const wrong = Math.abs(now.Ann - (BALANCE - sent + received)) + Math.abs(now.Bob - (BALANCE + sent - received));
  const done = sent + received;
  const lost = answers.length - stuck - done;
  return {
    figures: { transfers: done, stuck, wrong, rate: Math.round(done / seconds) },
    faults: stuck + wrong,
    problems: lost === 0 ? [] : [`${lost} transfers were neither done nor refused`],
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
