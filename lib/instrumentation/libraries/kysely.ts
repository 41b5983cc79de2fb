import { isKysely } from '../../sql-access/libraries/kysely.js';
import type { Members } from '../../utils/members.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { derive, withCallback, wrap, type Around } from '../wrappers.js';

const COPIES = 'withSchema withPlugin withoutPlugins withTables $extendTables $pickTables $omitTables'.split(' ');

export function followKysely(db: Members): boolean {
  if (!isKysely(db)) return false;
  follow(db);
  return true;
}

function follow(db: unknown): void {
  const followBuilder = (builder: unknown, level?: unknown): void => {
    const begin = aroundBegin(() => level);
    wrap(builder, ['execute'], begin);
    derive(builder, ['setIsolationLevel'], (next, [given]) => followBuilder(next, given));
    derive(builder, ['setAccessMode'], (next) => followBuilder(next, level));
  };
  derive(db, ['transaction', 'startTransaction'], (builder) => followBuilder(builder));
  derive(db, COPIES, follow);
  const onConnection: Around = (method, args) =>
    method(
      withCallback(args, (callback, [single]) => {
        follow(single);
        return callback();
      }),
    );
  derive(db, ['connection'], (builder) => wrap(builder, ['execute'], onConnection));
}
