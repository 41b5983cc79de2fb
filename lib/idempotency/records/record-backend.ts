import { Logger } from '@nestjs/common';
import type { RecordStore } from '../../core/contract/index.js';
import { describeStore, NamedStore } from '../../core/engine/backend/named-store.js';
import { printable } from '../../utils/printable.js';
import { RecordWrites } from './record-lease.js';

/** A record store of the module. Logs where its records are, so that two instances can be compared. */
export class RecordBackend extends NamedStore<RecordStore> {
  readonly writes = new RecordWrites();

  constructor(
    name: string,
    records: RecordStore,
    private readonly logger: Logger,
  ) {
    super(name, records, (warning) => logger.warn(warning));
  }

  protected override onOpened(): void {
    this.logger.log(printable(`The record store "${this.name}" is open: ${describeStore(this.store)}.`));
  }
}
