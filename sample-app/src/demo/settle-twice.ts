import { sql } from 'kysely';
import { randomUUID } from 'node:crypto';
import { LOCK_TTL } from './lock-settings.js';
import type { PartnerCall } from './partner.js';
import type { Outcome, Run } from './play.js';
import { within } from './time-limit.js';

/** How long the second settlement may wait until the first one has lost its lock, in ms: the longest session of all stores, and more. */
const MEETING_LIMIT = 20_000;
/** Sent again in good time: an instance that is paused may have the request. */
const PATIENCE = 1_000;

export interface Settlement {
  readonly route: string;
  /** Whether the second settlement begins before the first has ended. */
  readonly meets: boolean;
  /** Whether the instance is paused that works on the first. */
  readonly pause?: boolean;
}

/** Settles one account, and once more while the partner has not answered yet. */
export async function settleTwice(run: Run, { route, meets, pause = false }: Settlement): Promise<Outcome> {
  const account = `account-${randomUUID().slice(0, 8)}`;
  await sql`INSERT INTO account (id, points) VALUES (${account}, 100)`.execute(run.db);
  run.watch({
    locks: [`account:${account}`],
    data: async () => ({ vouchers: await vouchersOf(run, account) }),
  });
  const settle = (patience?: number): ReturnType<Run['post']> =>
    run.post(`points/settle/${route}/${account}`, {}, patience);

  const first = settle();
  const call = await run.partner.nextCall(run.signal);
  run.step(`${call.instance} settles the account, and waits for the partner`);
  if (pause) {
    run.cluster.pause(call.instance);
    run.step(`${call.instance} is paused`);
  }
  const second = settle(pause ? PATIENCE : undefined);
  const other = await secondCall(run, meets ? MEETING_LIMIT : 1.25 * LOCK_TTL);
  if (other) run.step(`${other.instance} settles it too: the lock of ${call.instance} has ended`);
  call.answer();
  if (pause) {
    // The stale holder writes between its successor's read and write, where only a claim made at the read stops it.
    run.cluster.resume(call.instance);
    run.step(`${call.instance} wakes up, and writes first`);
    await first;
  }
  other?.answer();
  const answers = await Promise.all([first, second]);

  const vouchers = await vouchersOf(run, account);
  return {
    figures: { vouchers, refused: answers.filter(({ status }) => status === 409).length },
    faults: Math.max(0, vouchers - 1),
    problems: [
      ...(vouchers === 0 ? ['there is no voucher'] : []),
      ...((other !== undefined) === meets ? [] : [`the two settlements ${other ? 'met' : 'did not meet'}`]),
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
