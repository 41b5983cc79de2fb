import { expect, it } from '@jest/globals';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path/posix';
import { slug } from '../../../tools/site/slug.mjs';
import { blocksOf, pages } from '../../support/documentation.js';

/** What the package has, and the site. */
const PUBLISHED =
  /^(docs\/.+\.(md|svg|json|png|gif)|(README|README-zh-CN|CONTRIBUTING|PRIVATE-APIS|CHANGELOG|SECURITY)\.md|LICENSE)$/;

const texts = new Map(pages().map(({ file, text }) => [file, text.replaceAll(/^ *```[^]*?^ *```$/gm, '')]));

/** The anchors of a page: a heading that comes again has a number. */
function anchors(text: string): ReadonlySet<string> {
  const found = new Set<string>();
  for (const [, heading] of text.matchAll(/^#+ (.+)$/gm)) {
    const anchor = slug(heading!);
    let count = 0;
    while (found.has(count === 0 ? anchor : `${anchor}-${count}`)) count += 1;
    found.add(count === 0 ? anchor : `${anchor}-${count}`);
  }
  return found;
}

/** What links of a page have as their target, without those to other sites. */
function targets(text: string): readonly string[] {
  const written = text.replaceAll(/`[^`\n]*`/g, '').matchAll(/\]\(([^)\s]+)\)|\b(?:src|srcset|href)="([^"]+)"/g);
  return [...written].map(([, link, attribute]) => link ?? attribute!).filter((target) => !/^[a-z]+:/.test(target));
}

function problem(file: string, target: string): string | undefined {
  const [path = '', anchor] = target.split('#');
  const place = path === '' ? file : join(dirname(file), path);
  if (!existsSync(place)) return 'there is no such file';
  if (PUBLISHED.test(file) && !PUBLISHED.test(place)) return `is no page: write it as \`${place}\`, without a link`;
  if (anchor !== undefined && !anchors(texts.get(place) ?? '').has(anchor)) return 'there is no such heading';
  return undefined;
}

it('each link of the documentation leads to a page, and to a heading that is there', () => {
  const links = [...texts].flatMap(([file, text]) => targets(text).map((target) => ({ file, target })));
  const broken = links.flatMap(({ file, target }) => {
    const why = problem(file, target);
    return why === undefined ? [] : [`${file}: ${target}: ${why}`];
  });
  expect(broken).toEqual([]);
  expect(links.length).toBeGreaterThan(200);
});

it('every page can be reached from the list of pages', () => {
  const listed = new Set(targets(texts.get('docs/README.md')!).map((target) => join('docs', target.split('#')[0]!)));
  const pagesOfDocs = [...texts.keys()].filter((file) => file.startsWith('docs/') && file !== 'docs/README.md');
  expect(pagesOfDocs.filter((file) => !listed.has(file))).toEqual([]);
});

it('Chinese pages mark each link to an English page', () => {
  const isChinese = (file: string) => /^(README-zh-CN|docs\/zh\/)/.test(file);
  const links = [...texts]
    .filter(([file]) => isChinese(file))
    .flatMap(([file, text]) =>
      [...text.matchAll(/\[([^\]]+)\]\(([^):#]+\.md)[^)]*\)/g)].map(([, label, path]) => ({
        file,
        label: label!,
        path: path!,
      })),
    );
  const isMarked = (label: string) => /^English$|（英文）$/.test(label);
  expect(links.filter(({ file, label, path }) => isMarked(label) === isChinese(join(dirname(file), path)))).toEqual([]);
  expect(links.length).toBeGreaterThan(50);
});

it.each([
  ['README.md', 'README-zh-CN.md'],
  ['docs/tutorial.md', 'docs/zh/tutorial.md'],
  ['docs/guides/idempotency.md', 'docs/zh/idempotency.md'],
])('%s and %s have the same examples, but for their comments', (english, chinese) => {
  const examplesOf = (file: string) =>
    blocksOf({ file, text: readFileSync(file, 'utf8') }).map(({ code }) =>
      code
        .replaceAll(/ *\/\/ (?!src\/).*$|(?<=^\/\/ src\/\S+): .*$/gm, '')
        .replaceAll(/'[^'\n]*\p{Script=Han}[^'\n]*'|'Sold out'/gu, "'…'"),
    );
  expect(examplesOf(chinese)).toEqual(examplesOf(english));
});
