import { isKnex } from '../../sql-access/libraries/knex.js';
import type { Members } from '../../utils/members.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { derive, wrap } from '../wrappers.js';

export function followKnex(db: Members): boolean {
  if (!isKnex(db)) return false;
  follow(db);
  return true;
}

function follow(db: unknown): void {
  const begin = aroundBegin();
  wrap(db, ['transaction'], (method, args, self) => {
    const transaction = begin(method, args, self) as Promise<unknown>;
    // asCallback() reads Knex's own promise, so a rejection of ours would count as unhandled.
    wrap(transaction, ['asCallback'], (asCallback, given) => {
      transaction.catch(() => undefined);
      return asCallback(given);
    });
    return transaction;
  });
  derive(db, ['withUserParams'], follow);
}
