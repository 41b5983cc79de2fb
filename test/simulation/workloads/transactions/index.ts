import { Transaction as FollowedTransaction } from '../../../../lib/core/engine/transactions/transaction.js';
import { isLockError, LockErrorCode, type Lock } from '../../../../lib/index.js';
import type { Process } from '../../model/process.js';
import { findViolation, type Workload } from '../workload.js';
import {
  HISTORY_INVARIANTS,
  shareKey,
  STATE_INVARIANTS,
  uncommittedIn,
  type CallRecord,
  type History,
  type TransactionRecord,
} from './invariants.js';
import { plans, type Call, type Transaction } from './plan.js';

const REFUSALS: readonly LockErrorCode[] = [
  LockErrorCode.Contended,
  LockErrorCode.Unavailable,
  LockErrorCode.Lost,
  LockErrorCode.Reentrancy,
  LockErrorCode.Shutdown,
];

const TTL_MS = 4_000;
const ROLLBACK = new Error('rollback');

/** Transactions, also nested ones, whose calls run in sequence, at once and in the background, beside other calls. */
export const transactionWorkloads = plans.map((requests): Workload => (world) => {
  const history: History = { world, calls: [], earlyStarts: [], needlessRefusals: [] };
  for (const { process: index, delay, part } of requests) {
    const process = world.process(index);
    world.spawn('a request', async () => {
      await process.host.sleep(delay);
      if (!process.host.crashed) await run({ history, process, isAlone: requests.length === 1 }, part, undefined);
    });
  }
  return {
    afterStep: () => findViolation(STATE_INVARIANTS, history),
    atEnd: () => findViolation(HISTORY_INVARIANTS, history),
  };
});

interface Context {
  readonly history: History;
  readonly process: Process;
  /** Whether nothing runs beside this part, and nothing has been left running before it. */
  readonly isAlone: boolean;
}

async function run(context: Context, part: Call | Transaction, outer: TransactionRecord | undefined): Promise<void> {
  if ('steps' in part) await transact(context, part, outer);
  else if (part.isBackground) context.history.world.spawn('a background call', () => call(context, part, outer));
  else await call(context, part, outer);
}

const hasBackgroundCall = (part: Call | Transaction): boolean =>
  'steps' in part ? part.steps.flat().some(hasBackgroundCall) : part.isBackground;

/** Does what the wrapper of a library's method does, because `keepLocks()` cannot tell the callback from the commit. */
async function transact(context: Context, plan: Transaction, outer: TransactionRecord | undefined): Promise<void> {
  const { host } = context.process;
  const record: TransactionRecord = { outer, state: 'running' };
  const callback = async (): Promise<void> => {
    for (const step of plan.steps) {
      const isAlone = context.isAlone && step.length === 1 && !hasBackgroundCall(plan);
      await Promise.all(step.map((part) => run({ ...context, isAlone }, part, record)));
    }
    record.state = 'committing';
    record.returnedAt = host.now();
  };
  try {
    await FollowedTransaction.run(async (transaction) => {
      host.log('BEGIN');
      const isLost = await (transaction.runCallback(callback) as Promise<void>).then(
        () => false,
        (error: unknown) => (isLockError(error, LockErrorCode.Lost) && error.rolledBack) || Promise.reject(error),
      );
      await host.sleep(plan.commit);
      record.state = 'ended';
      host.log(plan.rollsBack || isLost ? 'ROLLBACK' : 'COMMIT');
      if (plan.rollsBack) throw ROLLBACK;
    });
  } catch (error) {
    if (error !== ROLLBACK) throw error;
  }
}

async function call(context: Context, plan: Call, outer: TransactionRecord | undefined): Promise<void> {
  const { history, process, isAlone } = context;
  const { keys, options } = plan;
  const { host, locks } = process;
  const isLendable = (writer: CallRecord, borrower: TransactionRecord | undefined): boolean => {
    // In the instant in which a callback returns, its call can still count as a part of that transaction.
    const own = allAround(writer.outer).filter(({ returnedAt }) => returnedAt === writer.startedAt);
    const isVisible = (each: TransactionRecord): boolean => each === borrower || each.state === 'ended';
    return !options.ignoreTransaction && [...own, ...writer.transactions.slice(0, 1)].some(isVisible);
  };
  const body = async (lock: Lock): Promise<void> => {
    const transactions = runningAround(outer);
    const name = `#${history.calls.length + 1}`;
    const token = lock.fencingToken;
    const record = { name, process: host.name, options, lock, token, startedAt: host.now(), outer, transactions };
    for (const writer of history.calls.filter((earlier) => shareKey(earlier.lock, lock))) {
      const pending = uncommittedIn(writer);
      if (pending === undefined || (isLendable(writer, transactions[0]) && transactions.includes(pending))) continue;
      // It may have borrowed the key before the callback returned: in the same instant, or before it had its others.
      const wasInTime = (each: TransactionRecord): boolean => keys.length > 1 || each.returnedAt === host.now();
      const hasBorrowed = allAround(outer).some(
        (each) => wasInTime(each) && isLendable(writer, each) && allAround(each).includes(pending),
      );
      if (!hasBorrowed) history.earlyStarts.push({ call: record, writer });
    }
    history.calls.push(record);
    host.log(`${name} holds ${lock.key} with ${JSON.stringify(options)}, in ${transactions.length} transactions`);
    await host.sleep(plan.work);
    host.log(`${name} returns`);
  };
  try {
    await locks.withLock(keys, { ttl: TTL_MS, ...options }, body);
  } catch (error) {
    if (!isLockError(error) || !REFUSALS.includes(error.code)) throw error;
    if (error.code === LockErrorCode.Shutdown && process.shutdownAt === Infinity) throw error;
    host.log(String(error));
    const isBehindCaller = (writer: CallRecord): boolean =>
      shareKey(writer.lock, { keys }) && uncommittedIn(writer) !== undefined && !isLendable(writer, outer);
    if (isAlone && options.wait === undefined && !history.calls.some(isBehindCaller))
      history.needlessRefusals.push(String(error));
  }
}

const allAround = (record: TransactionRecord | undefined): TransactionRecord[] =>
  record === undefined ? [] : [record, ...allAround(record.outer)];

const runningAround = (record: TransactionRecord | undefined): TransactionRecord[] =>
  allAround(record).filter(({ state }) => state === 'running');
