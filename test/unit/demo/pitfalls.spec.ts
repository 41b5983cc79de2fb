import { expect, it } from '@jest/globals';
import { readdirSync } from 'node:fs';
import { readPitfalls } from '../../../tools/demo/src/page/pitfalls.js';

const scripts = readdirSync('tools/demo/pitfalls').map((file) => file.replace('.mjs', ''));
const names = scripts.filter((name) => !['index', 'names', 'support'].includes(name)).sort();

it('the page finds the text and the code of every pitfall', async () => {
  const pitfalls = await readPitfalls();
  expect(pitfalls.map(({ name }) => name).sort()).toEqual(names);
  for (const { title, damage, cure, code } of pitfalls) {
    expect([title, damage, cure, code]).toEqual(Array(4).fill(expect.stringMatching(/\S/)));
  }
});
