import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import type { PartnerCall } from '../harness/partner.js';
import { within } from '../harness/time-limit.js';
import { LOCK_TTL_MS, settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

const BALANCE = 1_000;

const TRANSFERS: Readonly<Record<string, string>> = {
  'transfer-unprotected': 'transfers/unprotected',
  'transfer-one-by-one': 'transfers/one-by-one',
  'transfer-together': 'transfers',
};

const SETTLEMENTS: Readonly<Record<string, Settlement>> = {
  'settle-fixed-ttl': { route: 'settlements/fixed-ttl', overlaps: true },
  'settle-renewed': { route: 'settlements/renewed', overlaps: false },
  'settle-paused': { route: 'settlements/renewed', overlaps: true, pause: true },
  'settle-fenced': { route: 'settlements', overlaps: true, pause: true },
};

export const points: Play = {
  name: 'points',
  title: 'Points: concurrent transfers in both directions, and slow settlements',
  why: 'Two transfers read the same balance, and the second overwrites the first. A settlement that outlasts its lease overlaps with the next one.',
  lesson:
    'Acquire all locks in one call and let them renew. Only a fencing token stops the late write of a paused process.',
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
    { name: 'wrong', title: 'balance error' },
    { name: 'vouchers', title: 'vouchers' },
    { name: 'refused', title: 'refused' },
    { name: 'rate', title: 'rate', unit: '/s' },
  ],

  async play(run, protection) {
    const settlement = SETTLEMENTS[protection];
    return settlement ? settleTwice(run, settlement) : transfer(run, TRANSFERS[protection]!);
  },
};

/** Sends concurrent transfers in both directions, more from Ann to Bob than back. */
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
      return run.post(`points/${route}`, { id: randomUUID(), from, to, points: 1 });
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
    problems: lost === 0 ? [] : [`${lost} transfers were neither completed nor refused`],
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

/**
 * How long the second settlement waits for the first to lose its lock. It exceeds the session timeout of every store.
 */
const OVERLAP_TIMEOUT_MS = 20_000;
/** A short timeout, because the request may have gone to the paused instance. */
const REQUEST_TIMEOUT_MS = 1_000;

interface Settlement {
  readonly route: string;
  /** Whether the second settlement is expected to start before the first has ended. */
  readonly overlaps: boolean;
  /** Whether to pause the instance that runs the first settlement. */
  readonly pause?: boolean;
}

/** Settles an account, and settles it again before the partner has responded. */
async function settleTwice(run: Run, { route, overlaps, pause = false }: Settlement): Promise<Outcome> {
  const account = `account-${randomUUID().slice(0, 8)}`;
  await sql`INSERT INTO account (id, points) VALUES (${account}, 100)`.execute(run.db);
  run.watch({
    locks: [`account:${account}`],
    data: async () => ({ vouchers: await vouchersOf(run, account) }),
  });
  const settle = (timeout?: number): ReturnType<Run['post']> => run.post(`points/${route}/${account}`, {}, timeout);

  const first = settle();
  const call = await run.partner.nextCall(run.signal);
  run.step(`${call.instance} settles the account and waits for the partner`);
  if (pause) {
    run.cluster.pause(call.instance);
    run.step(`${call.instance} is paused`);
  }
  const second = settle(pause ? REQUEST_TIMEOUT_MS : undefined);
  const other = await secondCall(run, overlaps ? OVERLAP_TIMEOUT_MS : 1.25 * LOCK_TTL_MS);
  if (other) run.step(`${other.instance} settles it too: the lock of ${call.instance} has expired`);
  call.answer();
  if (pause) {
    // The stale holder writes between its successor's read and write, where only the token stored at the read stops it.
    run.cluster.resume(call.instance);
    run.step(`${call.instance} resumes and writes first`);
    await first;
  }
  other?.answer();
  const answers = await Promise.all([first, second]);

  const vouchers = await vouchersOf(run, account);
  return {
    figures: { vouchers, refused: answers.filter(({ status }) => status === 409).length },
    faults: Math.max(0, vouchers - 1),
    problems: [
      ...(vouchers === 0 ? ['no voucher was issued'] : []),
      ...((other !== undefined) === overlaps
        ? []
        : [`the two settlements ${other ? 'overlapped' : 'did not overlap'}`]),
    ],
  };
}

async function secondCall({ partner, signal }: Run, limit: number): Promise<PartnerCall | undefined> {
  try {
    return await within(limit, signal, (either) => partner.nextCall(either));
  } catch (error) {
    signal.throwIfAborted();
    if ((error as Error).name === 'AbortError') return undefined;
    throw error;
  }
}

async function vouchersOf({ db }: Run, account: string): Promise<number> {
  const { rows } = await sql`SELECT id FROM voucher WHERE account = ${account}`.execute(db);
  return rows.length;
}
