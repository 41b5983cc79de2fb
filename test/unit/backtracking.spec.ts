import { describe, expect, it } from '@jest/globals';
import { checkKey } from '../../lib/core/keys/lock-key.js';
import { serverUrl } from '../../lib/core/options/server-url.js';
import { show } from '../../lib/utils/show.js';

// At this size, code that backtracks does not finish.
describe('input that provokes backtracking', () => {
  const SIZE = 2_000_000;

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
