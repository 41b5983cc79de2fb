import { copyFileSync, mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { defineConfig } from 'vitepress';
import { slug } from '../slug.mjs';
import { root } from '../../shared/root.mjs';
import { extendMarkdown } from '../markdown.mjs';
import { chineseSidebar, rewrites, sidebar } from '../pages.mjs';

/** What pages link to without showing it. */
const FILES = ['LICENSE', 'docs/observability/dashboard.json'];

export default defineConfig({
  title: 'nestjs-distributed-lock',
  description: 'Distributed locks for NestJS services that run as more than one process',
  srcDir: root,
  srcExclude: ['{etc,lib,sample-app,scripts,test,tools}/**'],
  rewrites,
  // The link check takes a name without an extension for a page.
  ignoreDeadLinks: ['/LICENSE'],
  markdown: {
    config: extendMarkdown,
    anchor: { slugify: slug },
    theme: { light: 'github-light-high-contrast', dark: 'github-dark-high-contrast' },
  },
  // The index of the search is one file.
  vite: { build: { chunkSizeWarningLimit: 2_000 } },
  locales: {
    root: { label: 'English', lang: 'en' },
    zh: {
      label: '中文',
      lang: 'zh-CN',
      themeConfig: {
        sidebar: chineseSidebar(),
        outline: { label: '本页内容' },
        docFooter: { prev: '上一页', next: '下一页' },
        langMenuLabel: '切换语言',
        sidebarMenuLabel: '目录',
        returnToTopLabel: '回到顶部',
        darkModeSwitchLabel: '深色模式',
        lightModeSwitchTitle: '切换到浅色模式',
        darkModeSwitchTitle: '切换到深色模式',
        skipToContentLabel: '跳到正文',
      },
    },
  },
  themeConfig: {
    sidebar: sidebar(),
    outline: [2, 3],
    // Not every page is there in both languages.
    i18nRouting: false,
    search: {
      provider: 'local',
      options: {
        miniSearch: {
          // The list shows 16 results, which the many short sections of the API reference would otherwise fill.
          searchOptions: { boostDocument: (id) => (id.includes('/api/') ? 0.5 : 1) },
          options: {
            // Chinese has no spaces between words.
            tokenize: (text) =>
              Array.from(new Intl.Segmenter('zh', { granularity: 'word' }).segment(text))
                .filter(({ isWordLike }) => isWordLike)
                .map(({ segment }) => segment),
          },
        },
        locales: {
          zh: {
            translations: {
              button: { buttonText: '搜索', buttonAriaLabel: '搜索' },
              modal: {
                noResultsText: '没有找到',
                resetButtonTitle: '清除',
                displayDetails: '显示详情',
                footer: { selectText: '选择', navigateText: '切换', closeText: '关闭' },
              },
            },
          },
        },
      },
    },
  },
  buildEnd({ outDir }) {
    for (const file of FILES) {
      const place = join(outDir, file.replace(/^docs\//, ''));
      mkdirSync(dirname(place), { recursive: true });
      copyFileSync(join(root, file), place);
    }
  },
});
