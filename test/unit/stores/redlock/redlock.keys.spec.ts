import { describe, expect, it } from '@jest/globals';
import { RedlockKeys } from '../../../../lib/stores/redis/redlock/redlock-keys.js';
import { inspectScript, voteScript } from '../../../../lib/stores/redis/redlock/redlock-scripts.js';

const me = 'a'.repeat(32);

describe('names and values', () => {
  it('match those of the redlock package when the prefix is empty', () => {
    const keys = new RedlockKeys('');
    expect([keys.lock('a:b'), keys.value(me, 0, 'host'), keys.value(me, 2, 'host')]).toEqual(['a:b', me, `${me}:2`]);
  });

  it('include the prefix and the label when there is a prefix', () => {
    const keys = new RedlockKeys('lock');
    expect([keys.lock('a:b'), keys.value(me, 0, 'h:1'), keys.value(me, 0, '')]).toEqual([
      'lock:a:b',
      `${me}:0:h:1`,
      me,
    ]);
  });

  it('are parsed from strings, buffers and values of other libraries', () => {
    const read = (value: unknown) => inspectScript.read([value, '12'], 1);
    expect(read(me)).toEqual({ owner: me, label: undefined, remaining: 12 });
    expect(read(`${me}:3`)).toEqual({ owner: me, label: undefined, remaining: 12 });
    expect(read(Buffer.from(`${me}:3:h:1`))).toEqual({ owner: me, label: 'h:1', remaining: 12 });
    expect(read('anything: at all')).toEqual({ owner: 'anything: at all', label: undefined, remaining: 12 });
    expect(inspectScript.read(null, 1)).toBeUndefined();
    expect(voteScript.read([0, -1, me], 1)).toEqual({
      granted: false,
      seen: { owner: me, label: undefined, remaining: Infinity },
    });
    expect(voteScript.read(['1'], 1)).toEqual({ granted: true });
  });
});
