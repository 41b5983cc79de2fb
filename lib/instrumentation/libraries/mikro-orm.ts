import { isMikroManager } from '../../sql-access/libraries/mikro-orm.js';
import { call, type Members } from '../../utils/members.js';
import { leavingWith, type LeaveTransaction } from '../events/current-event.js';
import { aroundBegin } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

export function followMikroOrm(em: Members): boolean {
  if (!isMikroManager(em)) return false;
  // Its forks share the connection.
  const connection = call(em, 'getConnection') as object;
  // Without `clear`, an event listener would get the emitter's cached entities.
  const leaveTo =
    (propagation: string, options?: unknown): LeaveTransaction =>
    (start) =>
      call(em, 'isInTransaction')
        ? call(em, 'transactional', start, { ...(options as object), propagation, clear: true })
        : start();
  wrap(connection, ['transactional', 'begin'], aroundBegin(undefined, leaveTo('not_supported')));
  wrap(em, ['transactional'], (method, args) =>
    leavingWith(connection, leaveTo('requires_new', args[1]), () => method(args)),
  );
  return true;
}
