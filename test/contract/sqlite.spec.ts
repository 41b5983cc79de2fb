import { DatabaseSync } from 'node:sqlite';
import { sqliteConformance } from '../support/stores/sqlite-conformance.js';

class WithBigints extends DatabaseSync {
  constructor(filename: string, options?: object) {
    super(filename, { ...options, readBigInts: true });
  }
}

sqliteConformance('sqlite with node:sqlite', {
  driver: DatabaseSync,
  option: 'node:sqlite',
  settings: { bigints: WithBigints },
});
