import { expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { examples, pages } from '../../support/documentation.js';

it('bold text is shown as bold: its last character is no punctuation, unless a space or more punctuation follows', () => {
  const broken = pages().flatMap(({ file, text }) =>
    [...text.matchAll(/\*\*[^*\n]*\p{P}\*\*(?![\s\p{P}]|$)/gmu)].map(([bold]) => `${file}: ${bold}`),
  );
  expect(broken).toEqual([]);
});

it('commands have no comments: the shell of macOS takes them for arguments when they are typed', () => {
  const commented = examples('sh').filter(({ code }) => /(^|\s)#/.test(code));
  expect(commented.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
});

it('every section that a message names exists', () => {
  const named = readdirSync('lib', { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.ts'))
    .flatMap((file) => [...readFileSync(`lib/${file}`, 'utf8').matchAll(/\bsection\('(.+?)', '(.+?)'\)/g)])
    .map(([, heading, page]) => `docs/${page}: ${heading}`);
  const headings = pages().flatMap(({ file, text }) =>
    [...text.replaceAll('`', '').matchAll(/^#+ (.+)$/gm)].map(([, heading]) => `${file}: ${heading}`),
  );
  expect(named).not.toEqual([]);
  expect(named.filter((section) => !headings.includes(section))).toEqual([]);
});
