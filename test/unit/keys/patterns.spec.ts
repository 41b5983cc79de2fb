import { describe, expect, it } from '@jest/globals';
import { checkKey } from '../../../lib/core/keys/lock-key.js';
import { show } from '../../../lib/core/options/index.js';
import { serverUrl } from '../../../lib/core/options/server-url.js';
import { Templates } from '../../../lib/inspector/declared-locks.js';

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
});

// At this size, code that backtracks does not finish.
describe('input that provokes backtracking', () => {
  const SIZE = 2_000_000;

  it('is matched to a template', () => {
    expect(matches('r:<a>-<b>-<c>-<d>:x', `r:${'-'.repeat(SIZE)}`)).toBe(false);
    expect(matches('r:<a>-<b>-<c>-<d>:x', `r:${'-'.repeat(SIZE)}:x`)).toBe(true);
  });

  it('is shown in a message', () => {
    expect(show('://'.repeat(SIZE))).toHaveLength(3 * SIZE + 2);
    expect(show(`redis${'://'.repeat(SIZE)}@@host`)).toBe("'redis://…@host'");
  });

  it('is checked as a key', () => {
    expect(checkKey('<a'.repeat(SIZE), 'test')).toHaveLength(2 * SIZE);
  });

  it('is checked as a URL', () => {
    const rule = serverUrl({ protocols: ['redis:'], example: 'redis://host' });
    expect(() => rule(`redis://host${'#'.repeat(SIZE)}`, 'url', 'test')).not.toThrow();
  });
});
