import { inherits, type Members } from '../../utils/members.js';
import { aroundBegin, isolationLevelIn } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

export function followSequelize(db: Members): boolean {
  if (!inherits(db, 'getQueryInterface', 'authenticate')) return false;
  const begin = aroundBegin(() => isolationLevelIn([db['options']]));
  wrap(db, ['transaction'], begin);
  return true;
}
