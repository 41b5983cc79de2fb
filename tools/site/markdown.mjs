import { renderMermaidSVG } from 'beautiful-mermaid';
import { dirname, join, relative } from 'node:path';
import { root } from '../shared/root.mjs';
import { addressOf } from './pages.mjs';

const COLOURS = {
  bg: 'var(--vp-c-bg)',
  fg: 'var(--vp-c-text-1)',
  muted: 'var(--vp-c-text-1)',
  line: 'var(--vp-c-text-2)',
  transparent: true,
};

/** What the site does with the pages that GitHub does by itself. */
export function extendMarkdown(md) {
  const fence = md.renderer.rules.fence;
  md.renderer.rules.fence = (tokens, index, ...rest) =>
    tokens[index].info.trim() === 'mermaid' ? diagram(tokens[index].content, md) : fence(tokens, index, ...rest);
  // Without a dot, a picture's name counts as that of a package.
  for (const rule of ['html_block', 'html_inline']) {
    md.renderer.rules[rule] = (tokens, index) => tokens[index].content.replace(/(src|srcset)="(?=\w+\/)/g, '$1="./');
  }
  // The first column of many tables needs no head. A screen reader would announce an empty one.
  md.core.ruler.push('empty-heads', ({ tokens }) => {
    for (const [index, { type }] of tokens.entries()) {
      if (type !== 'th_open' || tokens[index + 1].content !== '') continue;
      tokens[index].tag = 'td';
      tokens[index + 2].tag = 'td';
    }
  });
  // Links are as in the repository, where the pages have other places.
  md.core.ruler.push('links-of-repository', ({ tokens, env }) => {
    for (const token of tokens.flatMap(({ children }) => children ?? [])) {
      const href = token.type === 'link_open' ? token.attrGet('href') : null;
      if (href === null || /^([a-z]+:|#|\/)/.test(href)) continue;
      const [path, anchor] = href.split('#');
      const file = join(relative(root, dirname(env.realPath ?? env.path)), decodeURI(path));
      token.attrSet('href', addressOf(file) + (anchor === undefined ? '' : `#${anchor}`));
    }
  });
}

/** A diagram as a picture within the page, in its colours; a screen reader reads the texts in it. */
function diagram(source, md) {
  // The original loads a font from another host.
  const svg = renderMermaidSVG(source, COLOURS).replace(/@import url\([^)]*\);?/g, '');
  const texts = [...svg.matchAll(/<text[^>]*>(.*?)<\/text>/gs)].map(([, text]) => text.replace(/<[^>]+>/g, ' ').trim());
  const escape = md.utils.escapeHtml;
  return `<div class="diagram" role="img" aria-label="${escape(texts.join('; '))}" v-html="${escape(JSON.stringify(svg))}"></div>`;
}
