import { TransactionScope } from '../../core/engine/transactions/transaction.js';
import { isObject } from '../../core/options/index.js';
import { call, inherits, type Members } from '../../utils/members.js';
import { leavingWith, runInOwnTransaction, type LeaveTransaction } from '../events/current-event.js';
import { runAsTransaction } from '../transactions/follow-begin.js';
import { wrap } from '../wrappers.js';

/** Covers the adapters of nestjs-cls for other libraries. Each nested call has a copy of the host's transaction. */
export function followNestjsCls(host: Members): boolean {
  if (!inherits(host, 'withTransaction', 'withoutTransaction', 'isTransactionActive')) return false;
  const isActive = (): boolean => call(host, 'isTransactionActive') === true;
  const leave: LeaveTransaction = (start) => call(host, 'withoutTransaction', start);
  wrap(host, ['withTransaction'], (method, args) => {
    const propagation = typeof args[0] === 'string' ? args[0] : 'REQUIRED';
    const needsOne = ['REQUIRED', 'NESTED'].includes(propagation);
    if (propagation === 'REQUIRES_NEW' || (needsOne && !isActive()))
      return runInOwnTransaction(host, leave, () => runAsTransaction(method, args));
    if (!needsOne && propagation !== 'MANDATORY') return method(args);
    // A listener has joined its sender's transaction. A call that outlasts that needs a new one.
    const again: LeaveTransaction = (start) =>
      call(host, 'withTransaction', 'REQUIRES_NEW', args.find(isObject) ?? {}, start);
    return leavingWith(host, again, () => method(args));
  });
  // Its callback does not see the writes of the enclosing transaction, so it counts as another one.
  wrap(host, ['withoutTransaction'], (method, args) =>
    isActive() && TransactionScope.current() ? runAsTransaction(method, args) : method(args),
  );
  return true;
}
