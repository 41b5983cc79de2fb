// @photostructure/sqlite is a prebuilt driver with the API of `node:sqlite`, which Node.js 20 lacks. better-sqlite3 may
// have to be compiled, so its run of the suite is in test/integration.
import { describe, test } from '@jest/globals';
import { DatabaseSync } from '@photostructure/sqlite';
import type { ConformanceRunner } from '../../lib/testing/index.js';
import { sqliteConformance } from '../support/stores/sqlite-conformance.js';

class WithBigints extends DatabaseSync {
  constructor(filename: string, options?: object) {
    super(filename, { ...options, readBigInts: true });
  }
}

/** Unlike the other drivers, this one cuts a string off at its first NUL, as docs/stores/sqlite.md says. */
const withoutNul: ConformanceRunner = {
  describe,
  test(name, body, timeout) {
    if (name !== 'with control characters are different keys') test(name, body, timeout);
  },
};

sqliteConformance(
  'sqlite with the API of node:sqlite',
  { driver: DatabaseSync, settings: { bigints: WithBigints } },
  withoutNul,
);
