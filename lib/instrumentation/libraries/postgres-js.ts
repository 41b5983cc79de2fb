// From version 4, postgres.js runs each transaction in a diagnostics channel, so none of its instances is wrapped.
import { tracingChannel } from 'node:diagnostics_channel';
import { Transaction, TransactionScope } from '../../core/engine/transactions/transaction.js';
import { stepsOf } from '../transactions/steps.js';

const { start, asyncStart } = tracingChannel<{ readonly mode: string }, unknown>('postgres:transaction');
const queries = tracingChannel('postgres:query').start;
const open = new Map<unknown, Transaction>();

const levelSetBy = (sql: unknown): string | undefined => stepsOf(sql, 'postgres').findLast(({ level }) => level)?.level;

/** Drizzle sets the level with a statement. */
function onQuery(message: unknown): void {
  const transaction = TransactionScope.current()?.transaction;
  const level = levelSetBy((message as { readonly query: unknown }).query);
  if (transaction !== undefined && level !== undefined) transaction.isolationLevel ??= level;
}

function onBegin(message: { readonly mode: string }): Transaction | undefined {
  // A followed library is beginning this transaction.
  if (TransactionScope.current()?.kind === 'hooks') return undefined;
  // A subscriber slows down every query.
  if (open.size === 0) queries.subscribe(onQuery);
  const transaction = open.getOrInsert(message, new Transaction());
  transaction.isolationLevel = levelSetBy(`BEGIN ${message.mode}`);
  return transaction;
}

function onEnd(message: unknown): void {
  void open.get(message)?.end();
  if (open.delete(message) && open.size === 0) queries.unsubscribe(onQuery);
}

export const isPostgresJs = (sql: object): boolean =>
  typeof sql === 'function' && Object.hasOwn(sql, 'begin') && Object.hasOwn(sql, 'unsafe');

let applications = 0;
let unbind: () => void;

/** Returns a function that unsubscribes. The channel would otherwise keep the modules of each test file in memory. */
export function followPostgresJs(): () => void {
  if ((applications += 1) === 1) {
    asyncStart.subscribe(onEnd);
    unbind = TransactionScope.bindTo(start, onBegin);
  }
  return () => {
    if ((applications -= 1) > 0) return;
    asyncStart.unsubscribe(onEnd);
    for (const message of open.keys()) onEnd(message);
    unbind();
  };
}
