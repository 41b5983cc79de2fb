import { isDrizzle } from '../../sql-access/libraries/drizzle.js';
import { fieldOf, type Members } from '../../utils/members.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

export function followDrizzle(db: Members): boolean {
  const primary = [db, fieldOf(db, '$primary')].find(isDrizzle);
  wrap(primary, ['transaction'], aroundBegin());
  return primary !== undefined;
}
