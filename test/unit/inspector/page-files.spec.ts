import { expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { PAGE_FILES } from '../../../lib/inspector/page-files.js';

it('page-files.ts matches the files of the inspector page (npm run build writes it)', () => {
  const folder = 'lib/inspector/page';
  const files = readdirSync(folder).map((name) => [name, readFileSync(`${folder}/${name}`, 'utf8')]);
  expect(PAGE_FILES).toEqual(Object.fromEntries(files));
});
