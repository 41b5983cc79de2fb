import type { RecordState, RecordStore, RecordWatch } from '../../core/contract/index.js';
import { readableKey } from '../../core/keys/listed-key.js';
import { keyHash } from '../../sql-access/key-hash.js';
import { readText, unlessNull } from '../../sql-access/results.js';
import { unlessAborted } from '../../utils/cancellation.js';
import { KeyListeners } from '../common/key-listeners.js';
import { Lifecycle } from '../common/lifecycle.js';
import { acquired, recordState, type LiveRecord } from '../common/records.js';
import { trackingUnsent } from '../common/store-errors.js';
import type { SqlListener, SqlDatabase } from './sql-database.js';
import { SqlRunner } from './sql-runner.js';
import { parameters, type SqlResult, type Statement } from './statement.js';
import { SWEEP_LIMIT, Sweeper } from './sweeper.js';

/** The statements of a record table. Each runs in autocommit mode on the server's clock. */
export interface RecordStatements {
  /**
   * `@id @key @owner @fingerprint @ttl`. Selects the live row, whose `owner` is NULL once completed. If there is none,
   * it may acquire the key, and also return the owner that it has `replaced`. Without a row, the caller runs
   * {@link take} or retries.
   */
  readonly read: Statement;
  /** The same parameters. Inserts a lease, or replaces an expired row. */
  readonly take?: Statement;
  /** Returns the state if {@link take} has acquired the key. */
  readonly grantOf?: (result: SqlResult) => RecordState | undefined;
  /** `@id @owner @response @ttl`, `@id @owner`, `@id @owner @ttl`. Change the owner's live lease. */
  readonly complete: Statement;
  readonly release: Statement;
  readonly extend: Statement;
  /** `@id`. Like {@link read}, but changes nothing. */
  readonly inspect: Statement;
  /** `@id`. Deletes the live row if it is completed. */
  readonly forget: Statement;
  /** `@limit`. Deletes expired rows, except locked ones and leases that have expired recently. */
  readonly sweep: Statement;
}

type Row = SqlResult['rows'][number];

const ownerOf = (row: Row): string | undefined => unlessNull(row['owner'], 'owner', readText);

/** Stores idempotency records in a table of an SQL server. */
export class SqlRecords implements RecordStore {
  readonly name: string;
  readonly watch: RecordStore['watch'];
  onWarning: ((warning: string) => void) | undefined;
  readonly #warn = (warning: string): void => this.onWarning?.(warning);
  readonly #sweeper = new Sweeper(() => this.#lifecycle.use((statements) => this.#sweep(statements)), this.#warn);
  readonly #runner: SqlRunner;
  readonly #watchers = new KeyListeners();
  /** Built when the store opens, because the schema is not known earlier. */
  readonly #lifecycle: Lifecycle<RecordStatements>;

  /** @param statementsOf takes the quoted, qualified name of the table */
  constructor(
    private readonly database: SqlDatabase,
    private readonly statementsOf: (table: string) => RecordStatements,
  ) {
    const { name, listener } = database;
    this.name = name;
    this.#lifecycle = new Lifecycle({
      name,
      open: ({ signal }) => unlessAborted(this.#open(), signal),
      dispose: () => this.#runner.close(),
    });
    this.#runner = new SqlRunner(database, 'records', this.#lifecycle.signal, this.#warn);
    if (listener) {
      listener.onWarning = this.#warn;
      listener.onNotification = (id) => this.#watchers.notify(id);
    }
    this.watch = listener && ((key, notify) => this.#watch(listener, key, notify));
  }

  get description(): string {
    return this.#runner.description;
  }

  open(): Promise<void> {
    return this.#lifecycle.open();
  }

  async acquire(
    key: string,
    owner: string,
    fingerprint: string,
    ttl: number,
    signal?: AbortSignal,
  ): Promise<RecordState> {
    this.#sweeper.maybeSweep();
    const { codec } = this.#runner;
    const texts = { key: codec.encode(readableKey(key)), fingerprint: codec.encode(fingerprint) };
    const values = { id: keyHash(key), ...texts, owner, ttl };
    return trackingUnsent((onSend) => {
      const statements = this.#lifecycle.get();
      return this.#runner.use({ priority: 'call', signal }, (run) => {
        onSend();
        return this.#acquire(statements, (statement) => run(statement.text, parameters(statement, values)), owner);
      });
    });
  }

  complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    return this.#change('complete', key, {
      owner,
      response: this.#runner.codec.encodeJson(JSON.stringify(response)),
      ttl,
    });
  }

  async release(key: string, owner: string): Promise<boolean> {
    // An acquisition that has timed out could otherwise rewrite the removed lease.
    await this.database.pool.terminated().catch(() => undefined);
    return this.#change('release', key, { owner });
  }

  extend(key: string, owner: string, ttl: number): Promise<boolean> {
    return this.#change('extend', key, { owner, ttl });
  }

  async inspect(key: string): Promise<LiveRecord | undefined> {
    const { inspect } = this.#lifecycle.get();
    const [row] = (await this.#runner.run({ priority: 'call' }, inspect, { id: keyHash(key) })).rows;
    return row && this.#stateOf(row);
  }

  forget(key: string): Promise<boolean> {
    return this.#change('forget', key, {});
  }

  close(): Promise<void> {
    return this.#lifecycle.close();
  }

  async #open(): Promise<RecordStatements> {
    const statements = this.statementsOf((await this.#runner.setUp()).lock);
    // These match nothing, but fail on a read-only server even for a privileged user, and under a setting that forbids
    // them.
    const nothing = { id: keyHash(''), owner: '', ttl: 0, limit: 0 };
    for (const statement of [statements.release, statements.extend, statements.sweep]) {
      await this.#runner.run({ priority: 'call' }, statement, nothing);
    }
    this.#runner.warnings.forEach(this.#warn);
    return statements;
  }

  #watch(listener: SqlListener, key: string, notify: () => void): RecordWatch {
    const unwatch = this.#watchers.add(keyHash(key).toString('hex'), notify);
    let isStopped = false;
    listener.addWaiter();
    return {
      stop() {
        if (isStopped) return;
        isStopped = true;
        unwatch();
        listener.removeWaiter();
      },
      get live() {
        return listener.live;
      },
    };
  }

  async #acquire(
    { read, take, grantOf }: RecordStatements,
    run: (statement: Statement) => Promise<SqlResult>,
    owner: string,
  ): Promise<RecordState> {
    for (;;) {
      const [row] = (await run(read)).rows;
      if (row !== undefined) {
        if (ownerOf(row) !== owner) return this.#stateOf(row);
        return acquired((unlessNull(row['replaced'] ?? null, 'replaced', readText) ?? owner) !== owner);
      }
      const grant = take && grantOf?.(await run(take));
      if (grant) return grant;
    }
  }

  #stateOf(row: Row): LiveRecord {
    const fingerprint = this.#runner.codec.decode(readText(row['fingerprint'], 'fingerprint'));
    return recordState(ownerOf(row), fingerprint, unlessNull(row['response'], 'response', readText));
  }

  async #sweep({ sweep }: RecordStatements): Promise<boolean> {
    // Goes ahead of calls: each of them leaves a row, so on a busy pool the sweep would fall behind.
    const { changes } = await this.#runner.run({ priority: 'release' }, sweep, { limit: SWEEP_LIMIT });
    return changes >= SWEEP_LIMIT;
  }

  /** All changes have one priority, or renewals could starve the completions that would end them. */
  async #change(change: 'complete' | 'release' | 'extend' | 'forget', key: string, values: object): Promise<boolean> {
    const statement = this.#lifecycle.get()[change];
    return (await this.#runner.run({ priority: 'renewal' }, statement, { ...values, id: keyHash(key) })).changes > 0;
  }
}
