import { NOW, ON_PRIMARY, placeholders, WITHOUT_SAFE_UPDATES } from '../../../sql-access/mysql-fragments.js';
import { readBigint, readText } from '../../../sql-access/results.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { BatchDeclined } from '../../common/batcher.js';
import type { HashedAcquisition, HashedOwner, LockBatches } from '../locks/lock-dialect.js';
import { parameters, statement, type RunSql } from '../statement.js';
import { isLockedRow, isRowError } from './mysql-errors.js';
import { leaseRow, placeholderRow, upsert } from './mysql-upsert.js';

/** A batch takes three round trips, so fewer acquisitions finish sooner on separate connections. */
const MIN_ACQUISITIONS = 16;

/** An alias that no `table` option can equal. */
const COUNTED = '`counted rows`';
const PLACEHOLDER = statement('question', placeholderRow('@id'));
const LEASE = statement('question', leaseRow('@owner'));

const hexOf = ({ id }: HashedOwner): string => id.toString('hex').toUpperCase();

/** Batches for MySQL and MariaDB, whose writes cannot return rows, and whose inserts cannot skip a locked one. */
export class MysqlBatches implements LockBatches {
  readonly isKeyError = isRowError;

  constructor(private readonly names: LockTables) {}

  async acquire(run: RunSql, acquisitions: readonly HashedAcquisition[]): Promise<(bigint | undefined)[]> {
    if (acquisitions.length < MIN_ACQUISITIONS) throw new BatchDeclined();
    const inTurn = await this.#findInTurn(run, acquisitions);
    const fences = inTurn.length === 0 ? undefined : await this.#take(run, inTurn);
    return acquisitions.map(({ owner }) => fences?.get(owner));
  }

  /** Deletes all rows or none, because the reply has only their number. */
  async release(run: RunSql, rows: readonly HashedOwner[]): Promise<boolean[]> {
    const { lock } = this.names;
    const { changes } = await run(
      `${WITHOUT_SAFE_UPDATES} DELETE ${lock} FROM (SELECT id, COUNT(*) OVER () AS total FROM (` +
        `SELECT id FROM ${lock} AS scanned FORCE INDEX (PRIMARY) WHERE ${ownedBy(rows)} AND expires_at > ${NOW} ` +
        `LIMIT ${rows.length} FOR UPDATE SKIP LOCKED) AS unlocked) AS ${COUNTED} ` +
        `STRAIGHT_JOIN ${lock} FORCE INDEX (PRIMARY) ON ${lock}.id = ${COUNTED}.id WHERE total = ${rows.length}`,
      idsAndOwners(rows),
    );
    if (changes === 0) throw new BatchDeclined();
    return rows.map(() => true);
  }

  /**
   * Returns the acquisitions that already hold their key, or find it free and without another owner's ticket. A ticket
   * that is written after this read has arrived later, and so is not overtaken.
   *
   * It also tests that no row is locked, because MySQL cannot limit an insert's wait to less than a second. As a part
   * of the insert, this read would keep its gap locks, and two batches would deadlock.
   */
  async #findInTurn(run: RunSql, acquisitions: readonly HashedAcquisition[]): Promise<HashedAcquisition[]> {
    const { lock, waiter } = this.names;
    const ids = acquisitions.map(({ id }) => id);
    const live = `${ON_PRIMARY} AND id IN (${placeholders(ids)}) AND expires_at > ${NOW}`;
    const { rows } = await run(
      `(SELECT HEX(id) AS id, owner, 'lease' AS kind FROM ${lock} FORCE INDEX (PRIMARY) WHERE ${live} ` +
        `FOR UPDATE NOWAIT) UNION ALL SELECT HEX(id), owner, 'ticket' FROM ${waiter} WHERE ${live}`,
      [...ids, ...ids],
    ).catch((error: unknown) => {
      throw isLockedRow(error) ? new BatchDeclined() : error;
    });
    const claims = Map.groupBy(rows, (row) => readText(row['id'], 'id'));
    return acquisitions.filter((acquisition) => {
      const found = claims.get(hexOf(acquisition)) ?? [];
      const lease = found.find((row) => readText(row['kind'], 'kind') === 'lease');
      return (lease ? [lease] : found).every((row) => readText(row['owner'], 'owner') === acquisition.owner);
    });
  }

  /** Returns the fencing tokens of the winners. */
  async #take(run: RunSql, acquisitions: readonly HashedAcquisition[]): Promise<Map<string, bigint>> {
    const { lock } = this.names;
    // A common order keeps batches from deadlocking.
    const sorted = acquisitions.toSorted((a, b) => a.id.compare(b.id));
    const parts = [PLACEHOLDER, LEASE];
    const values = parts.flatMap(({ text }) => sorted.map(() => text));
    await run(
      upsert(lock, values, 'VALUES(owner)'),
      parts.flatMap((part) => sorted.flatMap((acquisition) => parameters(part, { ...acquisition }))),
    );
    const { rows } = await run(`SELECT owner, fence FROM ${lock} WHERE ${ownedBy(sorted)}`, idsAndOwners(sorted));
    return new Map(rows.map((row) => [readText(row['owner'], 'owner'), readBigint(row['fence'], 'fence')]));
  }
}

/** Takes the values of {@link idsAndOwners}. Each owner has one key, so no other pair can match. */
export function ownedBy(rows: readonly HashedOwner[]): string {
  return `${ON_PRIMARY} AND id IN (${placeholders(rows)}) AND owner IN (${placeholders(rows)})`;
}

export function idsAndOwners(rows: readonly HashedOwner[]): unknown[] {
  return [...rows.map(({ id }) => id), ...rows.map(({ owner }) => owner)];
}
