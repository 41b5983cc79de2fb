import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import type { PartnerCall } from '../harness/partner.js';
import { LOCK_TTL_MS, settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';

const SETTLEMENTS: Readonly<Record<string, Settlement>> = {
  'fixed-ttl': { route: 'settlements/fixed-ttl', overlaps: true },
  renewed: { route: 'settlements/renewed', overlaps: false },
  paused: { route: 'settlements/renewed', overlaps: true, pause: true },
  fenced: { route: 'settlements', overlaps: true, pause: true },
};

export const settlement: Play = {
  name: 'settlement',
  title: 'Settlement: two requests exchange the same points for a voucher',
  why: 'The first holder waits for a slow partner service. If its lease expires meanwhile, the second request acquires the lock, and both issue a voucher.',
  lesson:
    'Renewal keeps the lock of a slow holder, but a paused process cannot renew. Only a fencing token, which the database checks, rejects its late write.',
  protections: [
    { name: 'fixed-ttl', title: 'no renewal, slow holder', faultExpected: true },
    { name: 'renewed', title: 'renewal, slow holder', faultExpected: false },
    { name: 'paused', title: 'renewal, paused holder', faultExpected: true, pauses: true },
    { name: 'fenced', title: 'fencing token, paused holder', faultExpected: false, needsFencing: true, pauses: true },
  ],
  fault: 'extra vouchers',
  settings: settings('ttl 1 s without renewal'),
  figures: [
    { name: 'atOnce', title: 'concurrent holders' },
    { name: 'vouchers', title: 'vouchers' },
    { name: 'refused', title: 'rejected writes' },
  ],

  play: (run, protection) => settleTwice(run, SETTLEMENTS[protection]!),
};

/**
 * How long the second settlement waits for the first to lose its lock. It exceeds the session timeout of every store.
 */
const OVERLAP_TIMEOUT_MS = 20_000;
/** A short timeout, because the request may have gone to the paused instance. */
const ACCEPT_TIMEOUT_MS = 1_000;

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
  const settle = (acceptTimeout?: number) => run.post(`points/${route}/${account}`, {}, acceptTimeout);

  const first = settle();
  const call = await run.partner.nextCall(run.signal);
  run.step(`${call.instance} settles the account and waits for the partner`);
  if (pause) {
    run.cluster.pause(call.instance);
    run.step(`${call.instance} is paused`);
  }
  const second = settle(pause ? ACCEPT_TIMEOUT_MS : undefined);
  const other = await secondCall(run, overlaps ? OVERLAP_TIMEOUT_MS : 1.25 * LOCK_TTL_MS);
  if (other) run.step(`${other.instance} settles it too: the lock of ${call.instance} has expired`);
  // A visitor of the page may have killed the first holder.
  const isAlive = run.cluster.instances.some(({ name }) => name === call.instance);
  // The request of a killed instance is retried, and calls the partner again.
  answerAll(run).catch(() => undefined);
  call.answer();
  if (pause) {
    // The stale holder writes between its successor's read and write, where only the token stored at the read stops it.
    run.cluster.resume(call.instance);
    run.step(`${call.instance} resumes and attempts its late write`);
    await first;
  }
  other?.answer();
  const answers = await Promise.all([first, second]);

  const vouchers = await vouchersOf(run, account);
  return {
    figures: {
      atOnce: other && isAlive ? 2 : 1,
      vouchers,
      refused: answers.filter(({ status }) => status === 409).length,
    },
    faults: Math.max(0, vouchers - 1),
    problems: [
      ...(vouchers === 0 ? ['no voucher was issued'] : []),
      ...(!isAlive || (other !== undefined) === overlaps
        ? []
        : [`the two settlements ${other ? 'overlapped' : 'did not overlap'}`]),
    ],
  };
}

async function secondCall({ partner, signal }: Run, limit: number): Promise<PartnerCall | undefined> {
  try {
    return await partner.nextCall(AbortSignal.any([signal, AbortSignal.timeout(limit)]));
  } catch (error) {
    signal.throwIfAborted();
    if ((error as Error).name === 'AbortError') return undefined;
    throw error;
  }
}

/** Responds to every further call, and rejects when the run ends. */
async function answerAll({ partner, signal }: Run): Promise<never> {
  for (;;) (await partner.nextCall(signal)).answer();
}

async function vouchersOf({ db }: Run, account: string): Promise<number> {
  const { rows } = await sql`SELECT id FROM voucher WHERE account = ${account}`.execute(db);
  return rows.length;
}
