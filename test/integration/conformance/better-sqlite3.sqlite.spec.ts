import Database from 'better-sqlite3';
import { sqliteConformance } from '../../support/stores/sqlite-conformance.js';

class WithSafeIntegers extends Database {
  constructor(filename: string, options?: Database.Options) {
    super(filename, options);
    this.defaultSafeIntegers(true);
  }
}

sqliteConformance('sqlite', {
  driver: Database,
  option: 'better-sqlite3',
  settings: { 'safe integers': WithSafeIntegers },
});
