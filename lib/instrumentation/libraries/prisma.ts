import { isPrisma7 } from '../../sql-access/libraries/prisma.js';
import { fieldOf, type Members } from '../../utils/members.js';
import { aroundBegin, isolationLevelIn } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

export function followPrisma(db: Members): boolean {
  if (isPrisma7(db)) {
    const config = db['_engineConfig'] as Members | undefined;
    const begin = aroundBegin(() => isolationLevelIn([config?.['transactionOptions']]));
    // Extended clients and transactions inherit the wrapper.
    wrap(db['_originalClient'], ['$transaction'], begin);
    return true;
  }
  const isPrisma8 = ['transaction', 'toSql', 'raw'].every((name) => fieldOf(db, name));
  if (isPrisma8) wrap(db, ['transaction'], aroundBegin());
  return isPrisma8;
}
