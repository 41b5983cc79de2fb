import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';

/** Folders below lib/stores that are parts of stores. */
const PARTS = ['redis-client', 'shared', 'sql'];

const stores = readdirSync('lib/stores', { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && !PARTS.includes(entry.name))
  .map(({ name }) => name);

test('finds the store folders', () => {
  expect(stores).toEqual(expect.arrayContaining(['memory', 'redis', 'sqlite']));
});

test.each(stores)('`npm test` runs the conformance suite of the %s store', (name) => {
  const folder = 'test/integration/stores';
  const call = new RegExp(`^(await )?(store|${name})Conformance\\(`, 'm');
  const specs = readdirSync(folder)
    .filter((file) => file.startsWith(`${name}.`) && /(?<!\.slow)\.spec\.ts$/.test(file))
    .filter((file) => call.test(readFileSync(join(folder, file), 'utf8')));
  expect(specs).not.toEqual([]);
});
