import { expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { examples, pages as written } from '../../support/documentation.js';

/** Names that the code once had, and words that the documentation of Redis, Nest and etcd does without. */
const OLD_NAMES =
  /(?<![a-z])(Lane|Standing|Tenure|Contenders?|HoldKeeper|Doorbell|Stragglers?|Ledger|RoamingConnection|NodeDebts|Ballots?|AttendedLock|ShownLock|standIn|inDoubt)(?![a-z])/i;
const OLD_WORDS = /\b(seldom|bells?|rings?|rung|owe[sd]?|debts?|unsure|greeting|giveBack|whoever|himself)\b/i;
/** These are also kept out of the changelog, the benchmarks, the scripts and the sample app. */
const UNUSUAL_WORDS =
  /\b(anew|till|mend(s|ed|ing)?|(give[ns]?|giving|gave)( it| them| (a|the)( \w+){1,2})? back|told|hears?|heard|stands?(?![ -]for\b| still|-in))\b/i;

const sources = readdirSync('lib', { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.ts'));
const pages = readdirSync('docs', { recursive: true, encoding: 'utf8' }).filter(
  (path) => path.endsWith('.md') && !path.startsWith('api'),
);
const files = [
  'README.md',
  'CONTRIBUTING.md',
  ...sources.map((path) => join('lib', path)),
  ...pages.map((path) => join('docs', path)),
];

const otherFiles = ['benchmark', 'scripts', 'sample-app/src'].flatMap((folder) =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.([cm]?[jt]s|md)$/.test(path) && !path.includes('node_modules'))
    .map((path) => join(folder, path)),
);

function find(words: RegExp, paths: string[]): string[] {
  return paths.flatMap((file) =>
    readFileSync(file, 'utf8')
      .split('\n')
      .flatMap((line, index) => {
        const [word] = words.exec(line) ?? [];
        return word === undefined ? [] : [`${file}:${index + 1}: ${word}`];
      }),
  );
}

it('the code and its documentation use the terms of the field, and the usual words', () => {
  expect(find(OLD_NAMES, files)).toEqual([]);
  expect(find(OLD_WORDS, files)).toEqual([]);
  expect(find(UNUSUAL_WORDS, [...files, 'CHANGELOG.md', ...otherFiles])).toEqual([]);
});

it('bold text is shown as bold: its last character is no punctuation, unless a space or more punctuation follows', () => {
  const broken = written().flatMap(({ file, text }) =>
    [...text.matchAll(/\*\*[^*\n]*\p{P}\*\*(?![\s\p{P}]|$)/gmu)].map(([bold]) => `${file}: ${bold}`),
  );
  expect(broken).toEqual([]);
});

it('commands have no comments: the shell of macOS takes them for arguments when they are typed', () => {
  const commented = examples('sh').filter(({ code }) => /(^|\s)#/.test(code));
  expect(commented.map(({ file, line }) => `${file}:${line}`)).toEqual([]);
});

it('no file of the library is longer than 250 lines', () => {
  const all = readdirSync('lib', { recursive: true, encoding: 'utf8' }).filter((path) => /\.\w+$/.test(path));
  const long = all.filter((path) => readFileSync(join('lib', path), 'utf8').split('\n').length > 251);
  expect(long).toEqual([]);
});
