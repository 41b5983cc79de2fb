import type { RecordState, RecordStore } from '../../core/contract/index.js';
import { describeStore, NamedStore } from '../../core/engine/backend/named-store.js';
import { checkBoolean, checkRecordState } from '../../core/engine/backend/reply-validation.js';
import type { Log } from '../../core/escaping-logger.js';
import { RecordWrites } from './record-lease.js';

/** A record store of the module. Its requests reject if the reply is not understood. */
export class RecordBackend extends NamedStore<RecordStore> {
  readonly writes = new RecordWrites();

  constructor(
    name: string,
    records: RecordStore,
    private readonly logger: Log,
  ) {
    super(name, records, (warning) => logger.warn(warning));
  }

  async acquire(...args: Parameters<RecordStore['acquire']>): Promise<RecordState> {
    return checkRecordState(this.store, 'acquire()', await this.store.acquire(...args));
  }

  /** A store without `inspect()` shows a record only to an acquisition. */
  async read(key: string, owner: string, lockTtl: number): ReturnType<NonNullable<RecordStore['inspect']>> {
    if (this.store.inspect) return checkRecordState(this.store, 'inspect()', await this.store.inspect(key));
    const found = await this.acquire(key, owner, '', lockTtl);
    if (found.state !== 'acquired') return found;
    await this.release(key, owner);
    return undefined;
  }

  async extend(key: string, owner: string, lockTtl: number): Promise<boolean> {
    return checkBoolean(this.store, 'extend()', await this.store.extend(key, owner, lockTtl));
  }

  async complete(key: string, owner: string, content: string, retain: number): Promise<boolean> {
    return checkBoolean(this.store, 'complete()', await this.store.complete(key, owner, content, retain));
  }

  async release(key: string, owner: string): Promise<boolean> {
    return checkBoolean(this.store, 'release()', await this.store.release(key, owner));
  }

  /** Logs where the records are, so that two instances can be compared. */
  protected override onOpened(): void {
    this.logger.log(`The record store "${this.name}" is open: ${describeStore(this.store)}.`);
  }
}
