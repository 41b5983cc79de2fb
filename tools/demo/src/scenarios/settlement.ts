import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import type { FinalReply, Reply } from '../harness/client.js';
import type { PartnerCall } from '../harness/partner.js';
import { LOCK_TTL_MS, settings } from '../instance/lock-options.js';
import type { Outcome, Play, Run } from '../harness/play.js';
import { waitFor } from '../harness/wait-for.js';
import { maxConcurrency } from './concurrency.js';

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
    'Renewal keeps the lock of a slow holder, but a paused process cannot renew. The rollback under a lost lock is turned off here, since a pause just before the commit escapes it. Only a fencing token, which the database checks, rejects every late write.',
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
    { name: 'calls', title: 'extra partner calls' },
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
/** How long a paced run shows both holders. */
const OVERLAP_SHOWN_MS = 2_500;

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
  // A holder is at work from its call of the partner until its response.
  const holders: { instance: string; started: number; ended: number | null }[] = [];
  const working = (): string[] =>
    holders
      .filter(({ instance, ended }) => ended === null && !run.cluster.exitTimes.has(instance))
      .map(({ instance }) => instance);
  run.watch({
    locks: [`account:${account}`],
    data: async () => ({ 'holders at work': working().length, vouchers: await vouchersOf(run, account) }),
    working,
  });
  run.partner.onCall(account, ({ instance }) => {
    holders.push({ instance, started: Date.now(), ended: null });
    run.step(`${instance} has read the points, and waits for the partner`);
  });
  const onReply = (reply: Reply): void => {
    const holder = holders.find(({ instance, ended }) => instance === reply.instance && ended === null);
    if (holder) holder.ended = Date.now();
    run.step(`${reply.instance} ${endOf(reply, holder !== undefined)}`);
  };
  const settle = (acceptTimeout?: number): Promise<FinalReply> =>
    run.post(`points/${route}/${account}`, {}, { acceptTimeout, onReply });

  const first = settle();
  const call = await run.partner.nextCall(account, run.signal);
  if (pause) run.cluster.pause(call.instance);
  const second = settle(pause ? ACCEPT_TIMEOUT_MS : undefined);
  const other = await secondCall(
    run,
    account,
    overlaps ? OVERLAP_TIMEOUT_MS : 1.25 * LOCK_TTL_MS,
    () => !pause || canTakeOver(run, call.instance),
  );
  // The request of a killed instance is retried, and calls the partner again.
  run.partner.onCall(account, (further) => further.answer());
  if (working().length > 1) {
    run.step(`Two holders are at work: ${working().join(' and ')}`);
    if (run.paced) await setTimeout(OVERLAP_SHOWN_MS, undefined, { signal: run.signal });
  }
  call.answer();
  if (pause) {
    // The stale holder writes between its successor's read and write, where only the token stored at the read stops it.
    run.cluster.resume(call.instance);
    await waitFor(run, () => holders[0]!.ended !== null || run.cluster.exitTimes.has(call.instance));
  }
  other?.answer();
  const answers = await Promise.all([first, second]);

  const vouchers = await vouchersOf(run, account);
  const atOnce = maxConcurrency(holders, run.cluster);
  return {
    figures: {
      atOnce,
      calls: holders.length - 1,
      vouchers,
      refused: answers.filter(({ status }) => status === 409).length,
    },
    faults: Math.max(0, vouchers - 1),
    problems: [
      ...(vouchers === 0 ? ['no voucher was issued'] : []),
      ...(atOnce > 1 === overlaps ? [] : [`the two settlements ${atOnce > 1 ? 'overlapped' : 'did not overlap'}`]),
    ],
  };
}

/** Describes the end of a settlement by its response. */
function endOf({ status }: Reply, hasCalledPartner: boolean): string {
  if (status === 409) return 'has written late, and the database has rejected the write';
  if (status !== 201) return `has failed with status ${status}`;
  return hasCalledPartner ? 'has issued a voucher' : 'has found no points left';
}

/** A visitor may have resumed the paused holder, or killed the others. */
function canTakeOver({ cluster: { instances } }: Run, holder: string): boolean {
  const running = instances.filter(({ state }) => state === 'running');
  return running.length > 0 && running.every(({ name }) => name !== holder);
}

/** Waits for a further call of the partner, for up to `limit` ms and while one is possible. */
async function secondCall(
  run: Run,
  account: string,
  limit: number,
  isPossible: () => boolean,
): Promise<PartnerCall | undefined> {
  const calls: PartnerCall[] = [];
  run.partner.onCall(account, (call) => calls.push(call));
  const end = performance.now() + limit;
  while (calls.length === 0 && performance.now() < end && isPossible())
    await setTimeout(10, undefined, { signal: run.signal });
  for (const further of calls.slice(1)) further.answer();
  return calls[0];
}

async function vouchersOf({ db }: Run, account: string): Promise<number> {
  const { rows } = await sql`SELECT id FROM voucher WHERE account = ${account}`.execute(db);
  return rows.length;
}
