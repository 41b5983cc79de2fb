import { inherits, type Members } from '../../utils/members.js';
import { aroundBegin, isolationLevelIn } from '../transactions/follow-begin.js';
import { derive, wrap } from '../wrappers.js';

export function followTypeorm(source: Members): boolean {
  if (!inherits(source, 'createQueryRunner', 'createEntityManager')) return false;
  // TypeORM 0.3, whose drivers lack this list, ignores the option.
  const hasDefault = () => (source['driver'] as Members)['supportedIsolationLevels'] !== undefined;
  const begin = aroundBegin(() => (hasDefault() ? isolationLevelIn([source['options']]) : undefined));
  // `dataSource.transaction()` and typeorm-transactional both call the method of the manager.
  const followManager = (manager: unknown): void => wrap(manager, ['transaction'], begin);
  followManager(source['manager']);
  derive(source, ['createEntityManager'], followManager);
  derive(source, ['createQueryRunner'], (runner) => wrap(runner, ['startTransaction'], begin));
  return true;
}
