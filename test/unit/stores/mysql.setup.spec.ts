import { expect, it } from '@jest/globals';
import { findDatabase, requireSupportedVersion } from '../../../lib/stores/sql/mysql/mysql-setup.js';

const server = (selected: string | null, folds: number) => () =>
  Promise.resolve({ rows: [{ selected, folds }], changes: 0 });

it.each([
  ['app', 'other', 0, 'app'],
  [undefined, 'other', 0, 'other'],
  ['App', 'App', 0, 'App'],
  // Such servers treat App and app as the same database.
  ['App', 'app', 1, 'app'],
  [undefined, 'App', 2, 'app'],
])('with a pool for %s, a session that selected %s and lower_case_table_names %s, uses %s', async (...args) => {
  const [configured, selected, folds, found] = args;
  expect(await findDatabase(server(selected, folds), configured, 'mysqlStore')).toBe(found);
});

it.each([
  ['5.7.44-log', 'MySQL 8.0'],
  ['10.5.27-MariaDB-ubu2004', 'MariaDB 10.6'],
])('refuses version %s and names the oldest supported one', (version, oldest) => {
  expect(() => requireSupportedVersion(version, 'db:3306', 'mysqlStore')).toThrow(`Upgrade to ${oldest} or later`);
});

it.each(['8.0.40', '9.6.0', '10.6.4-MariaDB', '10.11.14-MariaDB-0+deb12u2', '11.4.2-MariaDB'])(
  'accepts version %s',
  (version) => {
    expect(() => requireSupportedVersion(version, 'db:3306', 'mysqlStore')).not.toThrow();
  },
);

it('rejects a missing database name, and one that is unsafe in statements', async () => {
  await expect(findDatabase(server(null, 0), undefined, 'mysqlStore')).rejects.toThrow(
    'Add /database to the connection URL',
  );
  for (const name of ['what?', 'me@home', 'two  blanks', 'a\ttab']) {
    await expect(findDatabase(server(null, 0), name, 'mysqlStore')).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
  }
});
