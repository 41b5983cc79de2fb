import {
  systemClock,
  type Clock,
  type RecordState,
  type RecordStore,
  type RecordWatch,
} from '../../core/contract/index.js';
import { readOptions, rules, type RulesFor } from '../../core/options/index.js';
import { refuseUnlessDevelopment } from '../common/data-loss.js';
import { KeyListeners } from '../common/key-listeners.js';
import { acquired, recordState, type LiveRecord } from '../common/records.js';

/** The options of {@link memoryRecords}. */
export interface MemoryRecordsOptions {
  /**
   * Whether the application always runs as one process. Required unless `NODE_ENV` is `development` or `test`.
   * @default false
   */
  readonly singleProcess?: boolean;
  /** The clock by which records expire, such as `manualClock()` in tests. Default: the process's monotonic clock. */
  readonly clock?: Clock;
}

interface Entry {
  /** `undefined` once the call has completed. */
  readonly owner: string | undefined;
  readonly fingerprint: string;
  /** Stored as JSON, so that callers cannot mutate it. */
  readonly response: string;
  readonly expiresAt: number;
}

const RULES = {
  singleProcess: rules.withDefault(false, rules.bool),
  clock: rules.withDefault(systemClock, rules.clock),
} satisfies RulesFor<MemoryRecordsOptions>;
/** The entries that each call examines. It adds at most one, so the sweep keeps up. */
const SWEEP_LIMIT = 10;

/**
 * Creates a store that keeps idempotency records in this process's memory. In production, it needs `singleProcess`.
 * @throws LockOptionsError if an option is unknown or invalid
 */
export function memoryRecords(options: MemoryRecordsOptions = {}): RecordStore {
  const { singleProcess, clock } = readOptions(
    { callSite: 'memoryRecords()', example: '{ singleProcess: true }' },
    RULES,
    options,
  );
  return new MemoryRecords(singleProcess, clock);
}

/** Like `MemoryStore`, it must be usable again after `close()`. */
class MemoryRecords implements RecordStore {
  readonly name = 'memory';
  readonly #entries = new Map<string, Entry>();
  readonly #listeners = new KeyListeners();
  #unswept = this.#entries.entries();

  constructor(
    private readonly singleProcess: boolean,
    private readonly clock: Clock,
  ) {}

  async open(): Promise<void> {
    if (this.singleProcess) return;
    const problem =
      'each instance of a service would keep its own records, and run a repeated call again. ' +
      'Use a store that all instances share, such as redisRecords() or postgresRecords().';
    refuseUnlessDevelopment('memoryRecords', problem, 'If there is only ever one process', 'singleProcess');
  }

  async acquire(key: string, owner: string, fingerprint: string, lockTtl: number): Promise<RecordState> {
    const previous = this.#entries.get(key)?.owner ?? owner;
    this.#sweep();
    const found = this.#live(key);
    if (found && found.owner !== owner) return recordState(found.owner, found.fingerprint, found.response);
    this.#entries.set(key, { owner, fingerprint, response: 'null', expiresAt: this.clock.now() + lockTtl });
    return acquired(previous !== owner);
  }

  async complete(key: string, owner: string, response: unknown, ttl: number): Promise<boolean> {
    const completed = this.#change(key, owner, { owner: undefined, response: JSON.stringify(response) }, ttl);
    if (completed) this.#listeners.notify(key);
    return completed;
  }

  async release(key: string, owner: string): Promise<boolean> {
    if (this.#live(key)?.owner !== owner) return false;
    this.#entries.delete(key);
    this.#listeners.notify(key);
    return true;
  }

  async extend(key: string, owner: string, lockTtl: number): Promise<boolean> {
    return this.#change(key, owner, {}, lockTtl);
  }

  async inspect(key: string): Promise<LiveRecord | undefined> {
    const found = this.#live(key);
    return found && recordState(found.owner, found.fingerprint, found.response);
  }

  async forget(key: string): Promise<boolean> {
    const found = this.#live(key);
    return found !== undefined && found.owner === undefined && this.#entries.delete(key);
  }

  watch(key: string, notify: () => void): RecordWatch {
    return { live: true, stop: this.#listeners.add(key, notify) };
  }

  async close(): Promise<void> {
    this.#entries.clear();
    // An iterator retains the former contents until it advances.
    this.#unswept = this.#entries.entries();
  }

  #live(key: string): Entry | undefined {
    const entry = this.#entries.get(key);
    return entry && entry.expiresAt > this.clock.now() ? entry : undefined;
  }

  #change(key: string, owner: string, changes: Partial<Entry>, ttl: number): boolean {
    const entry = this.#live(key);
    if (entry?.owner !== owner) return false;
    this.#entries.set(key, { ...entry, ...changes, expiresAt: this.clock.now() + ttl });
    return true;
  }

  #sweep(): void {
    const now = this.clock.now();
    for (let left = SWEEP_LIMIT; left > 0; left -= 1) {
      const next = this.#unswept.next();
      if (next.done) {
        this.#unswept = this.#entries.entries();
        return;
      }
      const [key, { expiresAt }] = next.value;
      if (expiresAt <= now) this.#entries.delete(key);
    }
  }
}
