import { make } from './dom.js';

const PARTS =
  /(?<comment>\/\*[^]*?\*\/|\/\/.*)|(?<text>'[^'\n]*'|`[^`]*`)|(?<decorator>@\w+)|\b(?<word>async|await|catch|const|for|function|if|import|export|let|new|of|private|return|this|throw|try|while)\b/g;

/** Renders TypeScript with syntax highlighting. */
export function showCode(element, code) {
  const parts = [];
  let end = 0;
  for (const { 0: text, index, groups } of code.matchAll(PARTS)) {
    const [kind] = Object.entries(groups).find(([, found]) => found !== undefined);
    parts.push(code.slice(end, index), make('span', { class: kind }, text));
    end = index + text.length;
  }
  element.replaceChildren(...parts, code.slice(end));
}
