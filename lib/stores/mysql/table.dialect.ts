import { readText } from '../sql/read-value.js';
import type { RunSql, SqlResult } from '../sql/sql.connection.js';
import { renewalsOf, type Renewals } from '../sql/table/lock.table.js';
import type { HashedLease, TableDialect, TableStatements } from '../sql/table/table.dialect.js';
import type { MysqlDriver } from './mysql.driver.js';
import { isConflict, isMissingTable, toLockError } from './mysql.errors.js';
import type { MysqlSetup } from './mysql.setup.js';
import { NOW } from './mysql.time.js';
import { ON_PRIMARY } from './primary.js';
import { catchUp, marks, tableStatements } from './table.sql.js';

/** A lease in a row of a table. */
export class LeaseDialect implements TableDialect {
  readonly name = 'mysql';
  readonly wakeUp = 'poll';
  readonly isConflict = isConflict;
  readonly isMissingTable = isMissingTable;
  readonly toLockError = toLockError;
  #statements: TableStatements | undefined;

  constructor(
    readonly setup: MysqlSetup,
    private readonly driver: MysqlDriver,
  ) {}

  get statements(): TableStatements {
    return (this.#statements ??= tableStatements(this.setup.tables));
  }

  onOpen(): void {
    const { claimUnlessQueues, claim, release } = this.statements;
    for (const each of [claimUnlessQueues, claim, release]) if (each) this.driver.prepared.add(each.text);
    this.driver.initStatements = catchUp(this.setup.tables);
  }

  readClaim({ insertId }: SqlResult): bigint | undefined {
    return insertId === 0n ? undefined : insertId;
  }

  wasLive({ changes }: SqlResult): boolean {
    return changes > 0;
  }

  async renew(run: RunSql, leases: readonly HashedLease[]): Promise<Renewals> {
    const table = this.setup.tables.lock;
    const renewed = new Set<string>();
    for (const [ttl, group] of byTtl(leases)) {
      const owners = group.map(({ owner }) => owner);
      // An owner has one key, so that no pair can come out of the two lists that is not in `leases`.
      const live = `${ON_PRIMARY} AND id IN (${marks(group)}) AND owner IN (${marks(group)}) AND expires_at > ${NOW}`;
      const which = [...group.map(({ id }) => id), ...owners];
      const { changes } = await run(
        `UPDATE ${table} FORCE INDEX (PRIMARY) SET expires_at = ${NOW} + INTERVAL ? * 1000 MICROSECOND WHERE ${live}`,
        [ttl, ...which],
      );
      // A lease that is live now has been so all the time, and was renewed: nothing brings back one that has run out.
      const found =
        changes === group.length
          ? owners
          : (await run(`SELECT owner FROM ${table} WHERE ${live}`, which)).rows.map(({ owner }) =>
              readText(owner, 'owner'),
            );
      for (const owner of found) renewed.add(owner);
    }
    return renewalsOf(renewed);
  }
}

function byTtl(leases: readonly HashedLease[]): Map<number, HashedLease[]> {
  const groups = new Map<number, HashedLease[]>();
  for (const lease of leases) {
    const group = groups.get(lease.ttl);
    if (group) group.push(lease);
    else groups.set(lease.ttl, [lease]);
  }
  return groups;
}
