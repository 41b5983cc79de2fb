import { expect, it } from '@jest/globals';
import { acquireReply } from '../../../../lib/stores/redis/store/redis-scripts.js';

it.each([1798160000000001, '1798160000000001', Buffer.from('1798160000000001')])(
  'a token grants the key: %p',
  (reply) => {
    expect(acquireReply(reply)).toBe(1798160000000001n);
  },
);

it.each([[1], ['1'], [0], [true], ['OK'], [null], [[]], [[0, 5]], [[1, 5, 'label']]])(
  '%p neither grants the key nor refuses it',
  (reply) => {
    expect(() => acquireReply(reply)).toThrow();
  },
);
