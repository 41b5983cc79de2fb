/** The quoted names of the sequence and of the function that draws from it. */
export interface TokenNames {
  readonly fence: string;
  readonly nextToken: string;
}

/** Returns the signature of the function, as `to_regprocedure()` and GRANT take it. */
export function tokenFunction({ nextToken }: TokenNames): string {
  return `${nextToken}(regclass)`;
}

/** Returns an SQL expression for the next fencing token, as text. Evaluate it only while the lock is held. */
export function drawToken({ nextToken, fence }: TokenNames): string {
  return `${nextToken}('${fence}')::text`;
}

/**
 * Returns what follows `CREATE FUNCTION` for the function that draws a token: `max(last + 1, server clock in µs)`, as
 * in Redis. The sequence covers a clock that steps back, and the clock covers a sequence that has lost writes in a
 * failover or a crash.
 *
 * `setval()` does not compare, so concurrent calls need a lock. It must not last until the commit, or one key's
 * transaction would block all others. The exception rolls back the block, which releases the lock and leaves the
 * sequence as it is.
 *
 * A transaction that began before its server was demoted may still write, hence the check of
 * `default_transaction_read_only`.
 */
export function tokenFunctionDefinition({ nextToken }: TokenNames): string {
  return `${nextToken}(fence regclass) RETURNS bigint LANGUAGE plpgsql SET lock_timeout = 0 AS $token$
DECLARE
  token bigint;
BEGIN
  IF current_setting('default_transaction_read_only')::boolean THEN
    RAISE read_only_sql_transaction USING MESSAGE = 'cannot draw a fencing token on a read-only server';
  END IF;
  PERFORM pg_advisory_xact_lock('pg_class'::regclass::oid::int, fence::oid::int);
  token := setval(fence, greatest(nextval(fence), (extract(epoch FROM clock_timestamp()) * 1000000)::bigint));
  RAISE SQLSTATE 'LK000'; -- releases the advisory lock
EXCEPTION WHEN SQLSTATE 'LK000' THEN
  RETURN token;
END
$token$`;
}
