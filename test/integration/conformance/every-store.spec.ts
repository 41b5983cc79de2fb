import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { STORE_ENTRY_POINTS } from '../../../scripts/entry-points.mjs';

const stores = STORE_ENTRY_POINTS.map(({ name }) => name);

test('finds the stores', () => {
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
