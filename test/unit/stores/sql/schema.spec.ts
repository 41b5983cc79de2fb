import { expect, it } from '@jest/globals';
import { schemaStatements } from '../../../../lib/sql-access/tables/schema.js';

it.each([
  ['postgres', { feature: 'jobs' }, /feature is 'jobs'/],
  ['postgres', { schema: 'a"b' }, /schema is/],
  ['postgres', { grantTo: 'a"; DROP TABLE b' }, /grantTo is/],
  ['mysql', { feature: 'transaction', table: 'a b' }, /plain identifier/],
  ['mysql', { schema: 'shop' }, /there is no option "schema"/],
  ['sqlite', { feature: 'transaction' }, /feature is 'transaction'/],
  ['sqlite', { grantTo: 'app' }, /there is no option "grantTo"/],
] as const)('%sSchema() refuses %j', (dialect, options, message) => {
  expect(() => schemaStatements(dialect, options)).toThrow(message);
});

it.each([
  ['postgres', 'app@project.iam', 'TO "app@project.iam"'],
  ['mysql', 'app@10.0.%', 'TO `app`@`10.0.%`'],
] as const)('%sSchema() quotes the role %s', (dialect, grantTo, clause) => {
  expect(schemaStatements(dialect, { grantTo }).at(-1)).toContain(clause);
});
