import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../shared/root.mjs';

const HOMES = {
  'README.md': 'index.md',
  'README-zh-CN.md': 'zh/index.md',
  'docs/README.md': 'pages.md',
  'docs/api/README.md': 'api/index.md',
};
const FOLDERS = ['.', 'docs', 'docs/guides', 'docs/concepts', 'docs/stores', 'docs/reference', 'docs/zh', 'docs/api'];

const pages = FOLDERS.flatMap((folder) =>
  existsSync(join(root, folder)) ? readdirSync(join(root, folder)).map((name) => join(folder, name)) : [],
).filter((file) => file.endsWith('.md'));

/** Where each page of the repository is on the site. */
export const rewrites = Object.fromEntries(
  pages.map((file) => [file, HOMES[file] ?? file.replace(/^docs\//, '')]).filter(([file, place]) => file !== place),
);

/** The address on the site of a file that a page links to. */
export const addressOf = (file) => `/${rewrites[file] ?? file.replace(/^docs\//, '')}`;

const read = (file) => readFileSync(join(root, file), 'utf8');
const item = (text, file) => ({ text: text.replaceAll('`', ''), link: addressOf(file) });

/** The list of pages, as docs/README.md has it. */
export function sidebar() {
  const sections = read('docs/README.md').split('\n## ').slice(1);
  return [
    {
      text: 'Start',
      items: [
        item('Read me first', 'README.md'),
        item('Tutorial', 'docs/tutorial.md'),
        item('All pages', 'docs/README.md'),
      ],
    },
    ...sections.map((section) => ({
      text: section.split('\n')[0],
      items: [...section.matchAll(/\[([^\]]+)\]\(([^)#]+\.md)\)/g)].map(([, text, file]) =>
        item(text, join('docs', file)),
      ),
    })),
    {
      text: 'API reference',
      items: pages
        .filter((file) => file.startsWith('docs/api/'))
        .map((file) => item(file.replace(/^docs\/api\/|\.md$/g, '').replace('README', 'Index'), file)),
    },
  ];
}

export function chineseSidebar() {
  const files = new Set([
    'README-zh-CN.md',
    'docs/zh/tutorial.md',
    ...pages.filter((file) => file.startsWith('docs/zh/')),
  ]);
  return [...files].map((file) => item(/^# (.+)$/m.exec(read(file))[1], file));
}
