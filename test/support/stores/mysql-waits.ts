import type { Connection, RowDataPacket } from 'mysql2/promise';
import { until } from '../time.js';

/** Returns the number of sessions of the server that are waiting for a row lock. */
export async function blockedSessions(observer: Connection): Promise<number> {
  // INNODB_TRX would not do: its cache is not refreshed while it is being polled.
  const [[status]] = await observer.query<RowDataPacket[]>('SHOW ENGINE INNODB STATUS');
  const transactions = String(status!['Status']).split('LIST OF TRANSACTIONS').at(-1)!;
  return transactions.match(/^LOCK WAIT /gm)?.length ?? 0;
}

/** Resolves when `count` sessions of the server are waiting for a row lock. */
export function untilBlocked(observer: Connection, count = 1): Promise<void> {
  return until(async () => (await blockedSessions(observer)) === count);
}
