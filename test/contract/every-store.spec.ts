import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { STORE_ENTRY_POINTS } from '../../scripts/entry-points.mjs';

test.each(STORE_ENTRY_POINTS)('`npm test` runs the conformance suite of the $name store', ({ name }) => {
  const spec = readFileSync(`test/contract/${name}.spec.ts`, 'utf8');
  expect(spec).toMatch(new RegExp(`^(await )?(store|${name})Conformance\\(`, 'm'));
});
