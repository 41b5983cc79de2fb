// The messages for an object of a supported library that cannot be used.
import { LockOptionsError } from '../../../core/errors/index.js';
import { section } from '../../../utils/pages.js';
import type { UnusableReason } from './client.js';

export const notATransaction = (instead: string): UnusableReason =>
  `, which runs each statement on any connection. Pass ${instead}`;
export const hasEnded = (instead: string): UnusableReason => ` that has ended already. Pass ${instead}`;
export const callbackOf = (parameter: string, call: string): string =>
  `the ${parameter} that ${call}(async (${parameter}) => …) passes to its callback`;
export const hidesSettings = (instead: string): UnusableReason =>
  `, which does not reveal its connection settings. Pass ${instead}`;
export const computesSettings = (where: string, instead: string): UnusableReason =>
  ` whose connection settings depend on ${where}, so that the store cannot copy them. Pass ${instead}`;

/** Two copies of SQLite in one process cancel each other's locks on a file. */
export const OTHER_SQLITE: UnusableReason =
  ' on an SQLite driver that the store does not use. Pass filename, with a file of its own';

export const MOCK_ADVICE = `If this is a mock, see ${section('Database clients', 'guides/testing.md')}`;

/** PRIVATE-APIS.md lists the private members that the package needs. */
export function unknownVersion(library: string, testedVersion: string): LockOptionsError {
  return new LockOptionsError(
    `This version of ${library} lacks a private member that the package needs. Use ${library} ${testedVersion}, with which it is tested. ` +
      `Or pass an adapter { dialect, query, execute } instead, and connection settings to a store. On PostgreSQL, pass the library's schema with both. ${MOCK_ADVICE}.`,
  );
}
