import { LockStoreError } from '../../../core/errors/index.js';
import {
  bytes,
  CLOCK,
  EPOCH,
  MEDIUMTEXT_BYTES,
  milliseconds,
  NOW,
  ON_PRIMARY,
  text,
  TOKEN_ROWS,
} from '../../../sql-access/mysql-fragments.js';
import type { LockTables } from '../../../sql-access/table-names.js';
import { ForgetfulMap } from '../../../utils/forgetful-map.js';
import { chunksOf } from '../../../utils/in-chunks.js';
import { ENTRY_START, newVersion } from '../locks/holder-list.js';
import type { HashedJoin, HolderDialect } from '../locks/lock-dialect.js';
import type { HolderUpdate, Joiner } from '../locks/lock-table.js';
import { parameters, statement, type RunSql, type SqlResult } from '../statement.js';
import { LABEL, placeholderRow, upsert } from './mysql-upsert.js';

/** An update reports each owner in one bit of an insert id, which mysql2 reads as a number. */
const MAX_REPORTED = 50;
/** Limits the cost of searching the owners once for each holder. */
const MAX_UPDATES = 500;
const CROWDED_FOR_MS = 5_000;
const MAX_CROWDED_KEYS = 10_000;
/** The insert id of a join whose list would be too long. No token is that small. */
const TOO_LONG = 1n;
/** The margin is for the spaces that MySQL adds to an entry when it rewrites the list. */
const MAX_BYTES = `LEAST(@@max_allowed_packet, ${MEDIUMTEXT_BYTES}) - 65536`;

// GROUP_CONCAT() cuts its result at 1 kB by default. Each server ignores the comment for the other.
const withLongLists = (verb: string): string =>
  `/*M! SET STATEMENT group_concat_max_len = ${MEDIUMTEXT_BYTES} FOR */ ${verb} ` +
  `/*+ SET_VAR(group_concat_max_len = ${MEDIUMTEXT_BYTES}) */`;

const NOW_MS = `(${CLOCK} DIV 1000)`;
const timeOf = (ms: string): string => `${EPOCH} + INTERVAL ${ms} * 1000 MICROSECOND`;

// These mirror `liveHolders()`. An exclusive lock is one unknown entry.
const LIST = `IF(holders LIKE '[_%]' AND JSON_VALID(holders), ${text('holders')}, '[0]')`;
// Before 10.6.9, MariaDB yields NULL for an array.
const ENTRY = text(`COALESCE(listed.entry, JSON_EXTRACT(${LIST}, CONCAT('$[', listed.place - 1, ']')))`);
const KNOWN = `(${ENTRY} REGEXP '${ENTRY_START}' AND JSON_LENGTH(${ENTRY}) = 5)`;
const field = (index: number): string => `CAST(JSON_EXTRACT(${ENTRY}, '$[${index}]') AS DECIMAL(30))`;
/** The position of the entry's owner in `@owners`, from 1. It is 0 for any other entry. */
const PLACE = `IF(${KNOWN}, (LOCATE(${bytes(`SUBSTRING_INDEX(${ENTRY}, ',', 1)`)}, @owners) + 34) DIV 35, 0)`;
const LIMIT = `IF(${KNOWN}, ${field(1)}, 1)`;
const UNTIL = `IF(${KNOWN}, ${field(3)}, ${milliseconds(EPOCH, 'expires_at')})`;
const UNEXPIRED_ENTRIES = `
  FROM JSON_TABLE(${LIST}, '$[*]' COLUMNS (place FOR ORDINALITY, entry JSON PATH '$')) AS listed
  WHERE IF(${KNOWN}, ${field(3)} > ${NOW_MS}, TRUE)`;
const LIVE_ENTRIES = `${UNEXPIRED_ENTRIES} AND expires_at > ${NOW}`;
/** Builds `@owners`. Each entry has 35 characters, because an owner token has 32. */
const ownersOf = (owners: readonly HolderUpdate[]): string => owners.map(({ owner }) => `["${owner}"`).join('');
/** The start of an entry, up to the times that the server adds. */
const headOf = ({ owner, limit }: Joiner): string => `["${owner}",${limit},`;
const listOf = (entry: string): string => `GROUP_CONCAT(${entry} ORDER BY listed.place SEPARATOR ',')`;

/**
 * Edits the holders of a key. No assignment depends on an earlier one of its row, so the statements also work in
 * MariaDB's SIMULTANEOUS_ASSIGNMENT mode.
 *
 * Reading the list makes a statement several times as expensive. Most keys have one holder, so a plain insert or delete
 * is tried first, unless one has recently failed for the key.
 */
export class MysqlHolders implements HolderDialect {
  readonly #crowdedUntil = new ForgetfulMap<string, number>(MAX_CROWDED_KEYS);

  constructor(private readonly names: LockTables) {}

  async join(run: RunSql, join: HashedJoin): Promise<bigint | undefined> {
    const fence = await this.#asSoleHolder(join.id, join.joiners, (joiner) => this.#insertRow(run, join, joiner));
    return fence ?? this.#addToList(run, join);
  }

  async update(run: RunSql, id: Buffer, updates: readonly HolderUpdate[]): Promise<string[]> {
    const isRelease = updates[0]?.ttl === undefined;
    const released =
      isRelease && (await this.#asSoleHolder(id, updates, ({ owner }) => this.#deleteRow(run, id, owner)));
    return released ? [released] : this.#updateInChunks(run, id, updates, MAX_UPDATES);
  }

  async #asSoleHolder<H, R>(
    id: Buffer,
    holders: readonly H[],
    attempt: (holder: H) => Promise<R | undefined>,
  ): Promise<R | undefined> {
    const name = id.toString('latin1');
    if (holders.length !== 1 || performance.now() < (this.#crowdedUntil.get(name) ?? 0)) return undefined;
    const result = await attempt(holders[0] as H);
    if (result === undefined) this.#crowdedUntil.set(name, performance.now() + CROWDED_FOR_MS);
    return result;
  }

  async #insertRow(run: RunSql, row: HashedJoin, joiner: Joiner): Promise<bigint | undefined> {
    const until = `(${NOW_MS} + @ttl)`;
    const list = `CONCAT('[', ${text('@head')}, ${NOW_MS}, ',', ${until}, ',', ${text('@labelJson')}, ']]')`;
    const rows = [
      placeholderRow(`IF(${ON_PRIMARY}, @id, NULL)`),
      `(@id, ${TOKEN_ROWS.next}, '', ${LABEL}, ${list}, @version, ${NOW}, ${timeOf(until)})`,
    ];
    const entry = { head: headOf(joiner), ttl: Math.ceil(joiner.ttl), labelJson: joiner.label };
    const values = { ...row, ...entry, version: newVersion() };
    const { insertId } = await send(run, upsert(this.names.lock, rows, '@version'), values);
    return insertId === 0n ? undefined : insertId;
  }

  async #deleteRow(run: RunSql, id: Buffer, owner: string): Promise<string | undefined> {
    const { changes } = await send(
      run,
      `DELETE FROM ${this.names.lock} WHERE ${ON_PRIMARY} AND id = @id AND expires_at > ${NOW}
        AND LOCATE(@start, ${bytes('holders')}) = 1 AND JSON_LENGTH(${LIST}) = 1
        AND CAST(JSON_EXTRACT(${LIST}, '$[0][3]') AS DECIMAL(30)) > ${NOW_MS}`,
      { id, start: `[["${owner}",` },
    );
    return changes > 0 ? owner : undefined;
  }

  /**
   * Writes three rows for the same key, in the manner of an exclusive acquisition. The first locks the row, raises the
   * counter to the clock, and assigns the new version if the joiners fit. The second then adds them, and takes the
   * first token. The third raises the counter past the other tokens, which MySQL forbids in the row that generates one.
   */
  async #addToList(run: RunSql, { joiners, ...row }: HashedJoin): Promise<bigint | undefined> {
    const limits = joiners.map(({ limit }) => limit);
    const values = {
      ...row,
      version: newVersion(),
      count: joiners.length,
      smallest: limits.reduce((one, other) => Math.min(one, other)),
      ttl: joiners.reduce((longest, { ttl }) => Math.max(longest, Math.ceil(ttl)), 0),
      owners: ownersOf(joiners),
      entries: JSON.stringify(joiners.map((joiner) => [headOf(joiner), Math.ceil(joiner.ttl), joiner.label])),
    };
    const others = `${LIVE_ENTRIES} AND ${PLACE} = 0`;
    // 0 is unlimited, and as a minimum it keeps readers and permits apart.
    const fits = `(SELECT COUNT(*) = 0 OR MAX(${LIMIT}) + @smallest = 0
      OR COUNT(*) + @count <= LEAST(MIN(${LIMIT}), @smallest) ${others})`;
    const isTooLong = `expires_at > ${NOW} AND COALESCE(LENGTH(holders), 0) + @size > ${MAX_BYTES}`;
    const [isFirstRow, isSecondRow] = ['VALUES(owner) = @version', `VALUES(expires_at) > ${EPOCH}`];
    const wins = `${isSecondRow} AND owner = @version`;
    const added = `(
      SELECT GROUP_CONCAT(head, ${NOW_MS}, ',', ${NOW_MS} + ttl, ',', label_json, ']' ORDER BY place SEPARATOR ',')
      FROM JSON_TABLE(${text('@entries')}, '$[*]' COLUMNS (
        place FOR ORDINALITY, head TEXT CHARACTER SET utf8mb4 PATH '$[0]', ttl BIGINT PATH '$[1]',
        label_json LONGTEXT CHARACTER SET utf8mb4 PATH '$[2]'
      )) AS given
    )`;
    const size = Buffer.byteLength(values.entries) + 32 * joiners.length;
    const { insertId = 0n } = await send(
      run,
      `${withLongLists('INSERT')} INTO ${this.names.lock}
        (id, fence, lock_key, label, holders, owner, acquired_at, expires_at) VALUES
        (IF(${ON_PRIMARY}, @id, NULL), ${TOKEN_ROWS.floor}, ${text('@key')}, '', NULL, @version, ${NOW}, ${EPOCH}),
        (@id, ${TOKEN_ROWS.next}, '', ${LABEL}, ${added}, '', ${NOW}, ${timeOf(`(${NOW_MS} + @ttl)`)}),
        (@id, ${TOKEN_ROWS.floor}, '', '', NULL, '', ${NOW}, ${EPOCH})
      ON DUPLICATE KEY UPDATE
        fence = GREATEST(fence, CASE
          WHEN ${isFirstRow} THEN IF(holders IS NULL AND expires_at > ${NOW}, 0, VALUES(fence))
          WHEN ${isSecondRow} THEN LAST_INSERT_ID(IF(owner = @version, VALUES(fence), ${isTooLong}))
          ELSE IF(owner = @version, fence + @count - 1, 0) END),
        owner = IF(${isFirstRow} AND NOT (${isTooLong}) AND ${fits}, @version, owner),
        label = IF(${wins}, VALUES(label), label),
        acquired_at = IF(${wins}, VALUES(acquired_at), acquired_at),
        holders = IF(${wins}, CONCAT('[', CONCAT_WS(',', (SELECT ${listOf(ENTRY)} ${others}), ${text('VALUES(holders)')}), ']'), holders),
        expires_at = IF(${wins}, GREATEST(expires_at, VALUES(expires_at)), expires_at)`,
      { ...values, size },
    );
    if (insertId === TOO_LONG)
      throw new LockStoreError(`"${row.key}" has too many holders: their list would be too long`);
    return insertId === 0n ? undefined : insertId;
  }

  /** A large chunk succeeds only if all its owners are holders, and is otherwise retried in parts. */
  async #updateInChunks(run: RunSql, id: Buffer, updates: readonly HolderUpdate[], size: number): Promise<string[]> {
    const holders: string[] = [];
    for (const chunk of chunksOf(updates, size)) {
      const found = await this.#update(run, id, chunk);
      const isRefused = found.length === 0 && chunk.length > MAX_REPORTED;
      holders.push(...(isRefused ? await this.#updateInChunks(run, id, chunk, MAX_REPORTED) : found));
    }
    return holders;
  }

  /**
   * Bit 0 of the insert id is set if there are other holders, and bit n if the nth owner was a holder. For a large
   * batch, bit 1 stands for all owners.
   */
  async #update(run: RunSql, id: Buffer, updates: readonly HolderUpdate[]): Promise<string[]> {
    const { lock } = this.names;
    const row = { id, version: newVersion() };
    const isLarge = updates.length > MAX_REPORTED;
    const report = isLarge
      ? `2 * (SUM(${PLACE} > 0) = ${updates.length}) + (COUNT(*) > ${updates.length})`
      : `BIT_OR(1 << ${PLACE})`;
    // 0 for the other entries, and NULL for a release, which the aggregates skip.
    const ttls = updates.map(({ ttl }) => (ttl === undefined ? 'NULL' : Math.ceil(ttl)));
    const ttl = `CAST(ELT(${PLACE} + 1, 0, ${ttls.join()}) AS SIGNED)`;
    const entry = `CASE SIGN(${ttl}) WHEN 0 THEN ${ENTRY}
      WHEN 1 THEN ${text(`JSON_REPLACE(${ENTRY}, '$[3]', ${NOW_MS} + ${ttl})`)} END`;
    const until = `CASE SIGN(${ttl}) WHEN 0 THEN ${UNTIL} WHEN 1 THEN ${NOW_MS} + ${ttl} END`;
    const { changes, insertId = 0n } = await send(
      run,
      `${withLongLists('UPDATE')} ${lock} SET owner = @version,
        expires_at = ${timeOf(`(SELECT COALESCE(MAX(${until}), 0) ${LIVE_ENTRIES})`)},
        holders = (SELECT CONCAT('[', ${listOf(entry)}, ']') ${UNEXPIRED_ENTRIES})
      WHERE ${ON_PRIMARY} AND id = @id AND LAST_INSERT_ID((SELECT COALESCE(${report}, 0) ${LIVE_ENTRIES})) > 1`,
      { ...row, owners: ownersOf(updates) },
    );
    if (changes === 0) return [];
    const found = updates.filter((_, index) => isLarge || (insertId >> BigInt(index + 1)) % 2n === 1n);
    // The key is already free. This only saves the sweep some work.
    if (insertId % 2n === 0n && found.every(({ ttl }) => ttl === undefined))
      await send(run, `DELETE FROM ${lock} WHERE id = @id AND owner = @version AND expires_at <= ${NOW}`, row).catch(
        () => undefined,
      );
    return found.map(({ owner }) => owner);
  }
}

function send(run: RunSql, source: string, values: Readonly<Record<string, unknown>>): Promise<SqlResult> {
  const prepared = statement('question', source);
  return run(prepared.text, parameters(prepared, values));
}
