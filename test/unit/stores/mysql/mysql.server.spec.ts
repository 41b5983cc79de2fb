import { expect, it } from '@jest/globals';
import { findDatabase, requireSupportedVersion } from '../../../../lib/stores/sql/mysql/mysql-database.js';

const server = (selected: string | null) => () => Promise.resolve({ rows: [{ selected }], changes: 0 });

it.each([
  ['app', 'other', 'app'],
  [undefined, 'other', 'other'],
  ['App', 'App', 'App'],
])('with a pool for %s and a session that selected %s, uses %s', async (configured, selected, found) => {
  expect(await findDatabase(server(selected), configured, 'mysqlStore')).toBe(found);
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
  await expect(findDatabase(server(null), undefined, 'mysqlStore')).rejects.toThrow(
    'Add /database to the connection URL',
  );
  for (const name of ['what?', 'me@home', 'two  blanks', 'a\ttab']) {
    await expect(findDatabase(server(null), name, 'mysqlStore')).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
  }
});
