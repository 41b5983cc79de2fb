import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';

it("the package has the version of the changelog's top section, or is a candidate for it", () => {
  const [, newest] = /^## \[(.+?)\]/m.exec(readFileSync('CHANGELOG.md', 'utf8'))!;
  for (const file of ['package.json', 'package-lock.json'])
    expect(JSON.parse(readFileSync(file, 'utf8')).version.split('-')[0]).toBe(newest);
});
