import { describe, expect, it } from '@jest/globals';
import { Templates } from '../../../lib/inspector/templates.js';

function matches(template: string, key: string): boolean {
  const templates = new Templates();
  templates.add(template);
  return templates.of(key) === template;
}

describe('matching a key to a template', () => {
  const words = (length: number): string[] =>
    length === 0 ? [''] : ['', ...words(length - 1).flatMap((word) => [`${word}a`, `${word}-`, `${word}:`])];

  it.each(['a-', '<x>', 'a:<x>', '<x>-<y>-', '<x>-:<y>', '<x><y>a', '<x>--<y>:<z>'])(
    'agrees with a regular expression for %s',
    (template) => {
      const pattern = new RegExp(`^${template.replaceAll(/<.>/g, '[^:]+')}$`);
      expect(words(7).filter((key) => matches(template, key) !== pattern.test(key))).toEqual([]);
    },
  );

  // At this size, code that backtracks does not finish.
  it('does not backtrack', () => {
    const SIZE = 2_000_000;
    expect(matches('r:<a>-<b>-<c>-<d>:x', `r:${'-'.repeat(SIZE)}`)).toBe(false);
    expect(matches('r:<a>-<b>-<c>-<d>:x', `r:${'-'.repeat(SIZE)}:x`)).toBe(true);
  });
});

it('finds a template whose fixed text has an ID in upper case', () => {
  const templates = new Templates();
  templates.add('shop:65F1A2B3C4D5E6F7A8B9C0DE:<id>');
  expect(templates.of('shop:65f1a2b3c4d5e6f7a8b9c0de:7')).toBe('shop:65F1A2B3C4D5E6F7A8B9C0DE:<id>');
});
