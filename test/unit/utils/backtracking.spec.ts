import { describe, expect, it } from '@jest/globals';
import { serverUrl } from '../../../lib/core/options/server-url.js';
import { show } from '../../../lib/utils/show.js';

// At this size, code that backtracks does not finish.
describe('input that provokes backtracking', () => {
  const SIZE = 2_000_000;

  it('is shown in a message', () => {
    expect(show('://'.repeat(SIZE))).toMatch(/^'[:/]+…'$/);
    expect(show(`redis${'://'.repeat(SIZE)}@@host`)).toBe("'redis://…@host'");
    for (const text of ['a', '" ', ' ', 'a:']) expect(show(`"${text.repeat(SIZE)}`)).toHaveLength(43);
  });

  it('is checked as a URL', () => {
    const rule = serverUrl({ protocols: ['redis:'], example: 'redis://host' });
    for (const character of '#?&=')
      expect(() => rule(`redis://host?${character.repeat(SIZE)}`, 'url', 'test')).not.toThrow();
    expect(() => rule(`redis://host${'#'.repeat(SIZE)}`, 'url', 'test')).not.toThrow();
  });
});
