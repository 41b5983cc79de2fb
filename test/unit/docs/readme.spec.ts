import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { LockHandle } from '../../../lib/core/engine/holding/lock.js';
import { LOCK_OPTION_NAMES } from '../../../lib/core/options/index.js';
import { LockErrorCode, LockService } from '../../../lib/index.js';
import { documentedStores } from '../../../tools/site/documented-stores.mjs';
import { guaranteesTable, withGuarantees } from '../../../tools/site/guarantees-table.mjs';

const GUARANTEE_PAGES = { en: 'docs/concepts/which-lock.md', zh: 'docs/zh/which-lock.md' } as const;
const read = (file: string): string => readFileSync(file, 'utf8');
const stores = () => documentedStores((name) => import(`nestjs-distributed-lock/${name}`) as Promise<object>);

it.each(['en', 'zh'] as const)(
  'shows the guarantees that the stores state (%s; npm run docs writes them)',
  async (language) => {
    const page = read(GUARANTEE_PAGES[language]);
    expect(page).toBe(withGuarantees(page, guaranteesTable(await stores(), language)));
  },
);

it('the reference has a row for each member of LockService and Lock', () => {
  const described = (type: { prototype: object }) => Object.entries(Object.getOwnPropertyDescriptors(type.prototype));
  const names = [...described(LockService), ...described(LockHandle)].map(([name]) => name);
  for (const name of names.filter((name) => name !== 'constructor')) {
    expect(read('docs/reference/lock-service.md')).toMatch(new RegExp(`^\\| \`.*\\b${name}\\b.*\` \\|`, 'm'));
  }
});

it('has pages that explain every option and every error', () => {
  for (const name of LOCK_OPTION_NAMES)
    expect(read('docs/reference/options.md')).toMatch(new RegExp(`^\\| .*\`${name}\`.* \\|`, 'm'));
  for (const code of Object.values(LockErrorCode))
    expect(read('docs/reference/errors.md')).toContain(`| \`${code}\` |`);
});

it('the stability table has every entry point', () => {
  const { exports } = JSON.parse(read('package.json')) as { exports: object };
  const subpaths = Object.keys(exports).flatMap((path) => /^\.(\/[\w-]+)$/.exec(path)?.[1] ?? []);
  const listed = read('docs/reference/stability.md').match(/(?<=`)\/[\w-]+(?=`)/g)!;
  expect(listed.sort()).toEqual(subpaths.sort());
});
