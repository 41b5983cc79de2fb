import { CLOCK, EPOCH, NOW, ON_PRIMARY } from '../../../sql/mysql-fragments.js';
import { readBoolean, readText } from '../../../sql/read-value.js';
import { groupBy } from '../../../utils/in-chunks.js';
import type { RunSql, SqlResult } from '../sql-connection.js';
import type { Renewals } from '../table/lock-table.js';
import type { HashedLease, HashedOwner, TableDialect, TableStatements } from '../table/table-dialect.js';
import type { MysqlDriver } from './mysql-driver.js';
import { isConflict, toLockError } from './mysql-errors.js';
import type { MysqlSetup } from './mysql-setup.js';
import { placeholders, tableStatements } from './table-sql.js';

/** Implements mode `table` for MySQL and MariaDB. */
export class LeaseDialect implements TableDialect {
  readonly name = 'mysql';
  readonly wakeUp = 'poll';
  readonly isConflict = isConflict;
  readonly toLockError = toLockError;
  #statements: TableStatements | undefined;

  constructor(
    readonly setup: MysqlSetup,
    private readonly driver: MysqlDriver,
  ) {}

  get statements(): TableStatements {
    return (this.#statements ??= tableStatements(this.setup.names));
  }

  onOpen(): void {
    const { claimUnlessQueues, claim, release } = this.statements;
    for (const each of [claimUnlessQueues, claim, release]) if (each) this.driver.prepared.add(each.text);
  }

  readClaim({ insertId }: SqlResult): bigint | undefined {
    return insertId === 0n ? undefined : insertId;
  }

  wasLive({ changes }: SqlResult): boolean {
    return changes > 0;
  }

  async abandon(run: RunSql, { id, owner }: HashedOwner): Promise<void> {
    const { lock, waiter } = this.setup.names;
    const row = `${lock} WHERE ${ON_PRIMARY} AND id = ? AND owner IN (?, '')`;
    await run(`DELETE FROM ${waiter} WHERE owner = ?`, [owner]);
    // A DELETE would also wait for the row of another owner.
    const { rows } = await run(`SELECT 1 AS found FROM ${row}`, [id, owner]);
    if (rows.length > 0) await run(`DELETE FROM ${row}`, [id, owner]);
  }

  /** Renews in one batch per ttl. */
  async renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals> {
    const renewals = new Map<string, 'renewed' | 'unknown'>();
    for (const [ttl, group] of groupBy(leases, ({ ttl }) => ttl)) {
      const { renewed, skipped } = await this.#renewUnlocked(run, group, ttl);
      for (const { owner } of renewed) renewals.set(owner, 'renewed');
      for (const { owner } of skipped) renewals.set(owner, 'unknown');
    }
    return renewals;
  }

  async renewWaiting(run: RunSql, { id, owner, ttl }: HashedLease): Promise<boolean> {
    const { changes } = await run(
      `UPDATE ${this.setup.names.lock} SET expires_at = ${NOW} + INTERVAL ? * 1000 MICROSECOND ` +
        `WHERE ${ON_PRIMARY} AND id = ? AND owner = ? AND expires_at > ${NOW}`,
      [ttl, id, owner],
    );
    return changes > 0;
  }

  /** Renews without waiting for any row. A lease that is neither renewed nor skipped is lost. */
  async #renewUnlocked(run: RunSql, leases: readonly HashedLease[], ttl: number): Promise<Batch> {
    const table = this.setup.names.lock;
    // Each owner has one key, so the two lists cannot match a pair that is not in `leases`.
    const live = `${ON_PRIMARY} AND id IN (${placeholders(leases)}) AND owner IN (${placeholders(leases)}) AND expires_at > ${NOW}`;
    const which = [...leases.map(({ id }) => id), ...leases.map(({ owner }) => owner)];
    // The insert id carries the new expiry, by which the rows that were renewed can be told from those that were skipped.
    const { changes, insertId: expiry } = await run(
      `UPDATE (SELECT id FROM ${table} AS scanned FORCE INDEX (PRIMARY) WHERE ${live} ` +
        // Without a limit, MySQL merges the subquery into the update, which waits for locked rows.
        `LIMIT ${leases.length} FOR UPDATE SKIP LOCKED) AS unlocked ` +
        `STRAIGHT_JOIN ${table} AS held FORCE INDEX (PRIMARY) ON held.id = unlocked.id ` +
        `SET held.expires_at = ${EPOCH} + INTERVAL LAST_INSERT_ID(${CLOCK} + ? * 1000) MICROSECOND`,
      [...which, ttl],
    );
    if (changes === leases.length) return { renewed: leases, skipped: [] };
    const { rows } = await run(
      `SELECT owner, expires_at = ${EPOCH} + INTERVAL ? MICROSECOND AS renewed FROM ${table} WHERE ${live}`,
      [expiry ?? 0n, ...which],
    );
    const found = new Map(rows.map((row) => [readText(row['owner'], 'owner'), readBoolean(row['renewed'], 'renewed')]));
    return {
      renewed: leases.filter(({ owner }) => found.get(owner) === true),
      skipped: leases.filter(({ owner }) => found.get(owner) === false),
    };
  }
}

interface Batch {
  readonly renewed: readonly HashedLease[];
  /** Still live, but their rows were locked. */
  readonly skipped: readonly HashedLease[];
}
