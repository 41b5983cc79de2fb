import { expect, it } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { readPitfalls } from '../../../tools/demo/src/page/pitfalls.js';

const scripts = readdirSync('tools/demo/pitfalls').map((file) => file.replace('.mjs', ''));
const names = scripts.filter((name) => !['index', 'names', 'support'].includes(name)).sort();

it('the page has every pitfall, in the words of the documentation', async () => {
  const pitfalls = await readPitfalls();
  expect(pitfalls.map(({ name }) => name).sort()).toEqual(names);
  expect(pitfalls.find(({ name }) => name === 'bare-delete')).toMatchObject({
    title: 'A bare DEL',
    damage: expect.stringMatching(/^A holder that is late/),
    cure: expect.stringMatching(/^Delete only your own lock/),
    code: expect.stringContaining('bareDelete('),
  });
});

it('an unknown pitfall name fails with the list of valid names', () => {
  const { status, stderr } = spawnSync(process.execPath, ['tools/demo/pitfalls/index.mjs', 'foo'], {
    env: { ...process.env, NODE_OPTIONS: '' },
    encoding: 'utf8',
  });
  expect(status).toBe(2);
  for (const name of names) expect(stderr).toContain(name);
  expect(stderr.trim().split('\n')).toHaveLength(1);
});
