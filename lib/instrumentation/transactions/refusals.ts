// The messages for a call whose lock or record a transaction would defeat.

/** Without it, a test would follow the advice of `ignoreTransaction`, and turn the check off in production too. */
const IN_TESTS =
  "If a test has begun the transaction, and rolls it back, call allowTestTransaction() from 'nestjs-distributed-lock/testing' after the begin";

const UNRELATED = 'If the lock protects nothing that the transaction reads or writes, set ignoreTransaction: true';

const KEEP_LOCKS =
  'Wrap that transaction in keepLocks(() => …), from its begin to its commit, and on MySQL begin it with READ COMMITTED. ' +
  "If it is the callback of a supported ORM or of postgres.js 4, it is enough to make that library's instance a provider, " +
  'unless the module has instrument: false';

const IGNORE_SNAPSHOT =
  'Set ignoreSnapshot: true instead if it reads the protected data only with FOR UPDATE, if all that write that data are ' +
  `SERIALIZABLE, or, except on MySQL, if it updates all that it reads under the lock. ${UNRELATED}`;

export const UNSAFE_LEVEL =
  "it was called in a transaction with REPEATABLE READ (MySQL's default) or PostgreSQL's SERIALIZABLE, in which one earlier read " +
  "hides the commit of the lock's previous holder. Begin that transaction with READ COMMITTED. If you have set that level where the " +
  `module cannot see it, wrap the transaction in keepLocks(() => …, { isolationLevel: 'READ COMMITTED' }). ${IN_TESTS}. ${IGNORE_SNAPSHOT}`;

export const OLD_SNAPSHOT =
  "its transaction has a snapshot from before the lock, which hides the commit of the lock's previous holder. That is so after " +
  "any query with REPEATABLE READ (MySQL's default), with PostgreSQL's SERIALIZABLE, and on MongoDB. Acquire all locks before " +
  `the transaction's first query, or begin an SQL transaction with READ COMMITTED. ${IGNORE_SNAPSHOT}`;

export const PASSED_UNFOLLOWED = `an argument is an open transaction whose commit the module cannot see, so the lock would end before it. ${KEEP_LOCKS}. ${IN_TESTS}. ${UNRELATED}`;

export const USED_UNFOLLOWED = `it has used a transaction that began before it, and whose commit the module cannot see, so the lock would end before it. ${KEEP_LOCKS}. ${IN_TESTS}. ${UNRELATED}`;

export const SHARED_QUEUE =
  'If a shared queue runs the call or its statements, wrap each task in AsyncResource.bind() where you queue it';

export const USED_FROM_OUTSIDE = `it has used a transaction from outside its async context, so the lock would end before the commit. ${SHARED_QUEUE}. Do the same with the listener of a stream or an emitter. ${IN_TESTS}. ${UNRELATED}`;

export const LEFT_OPEN = `it has left a transaction open, and its lock has ended before the commit, so that was rolled back. ${KEEP_LOCKS}. ${SHARED_QUEUE}. ${UNRELATED}`;

export const RECORD_IN_TRANSACTION =
  'it was called in an open transaction, whose rollback would undo the work and leave the record. Begin the transaction ' +
  'inside the call. If a rollback does not undo the work, as with a charge or an e-mail, set ignoreTransaction: true. ' +
  `Both keep the records. onceInTransaction() does not know them, so with it, a repeat of an earlier call runs again. ${IN_TESTS}`;
