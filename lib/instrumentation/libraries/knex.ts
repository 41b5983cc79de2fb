import { isKnex } from '../../sql-access/libraries/knex.js';
import type { Members } from '../../utils/members.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

export function followKnex(db: Members): boolean {
  if (!isKnex(db)) return false;
  wrap(db, ['transaction'], aroundBegin());
  return true;
}
