import { inspect } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { toLockError } from '../../../../lib/stores/redis/client/redis-errors.js';
import { releaseScript } from '../../../../lib/stores/redis/store/redis-scripts.js';

describe('a client error', () => {
  it('is copied without the command that it carries', () => {
    const error = Object.assign(new Error('WRONGPASS invalid username-password pair'), {
      name: 'ReplyError',
      command: { name: 'auth', args: ['user', 'hunter2'] },
    });
    const ours = toLockError(error, 'host:1');
    expect(ours).toMatchObject({
      code: 'LOCK_STORE',
      retryable: false,
      message: expect.stringContaining('redis at host:1: WRONGPASS invalid username-password pair'),
      cause: { name: 'ReplyError', message: error.message },
    });
    expect(inspect(ours, { depth: 20, showHidden: true })).not.toContain('hunter2');
  });

  it('does not show the arguments of an unknown command', () => {
    const error = new Error("ERR unknown command 'AUTH', with args beginning with: 'hunter2' \n");
    expect(toLockError(error, 'host:1')).toMatchObject({
      retryable: false,
      message: "redis at host:1: ERR unknown command 'AUTH'",
    });
  });

  it('keeps its code, and gets a message if it has none', () => {
    const refused = Object.assign(new Error('connect ECONNREFUSED ::1:1'), { code: 'ECONNREFUSED' });
    const both = Object.assign(new AggregateError([refused, new Error('connect ECONNREFUSED 127.0.0.1:1')]), {
      code: 'ECONNREFUSED',
    });
    expect(toLockError(both, 'host:1')).toMatchObject({
      retryable: true,
      message: 'redis at host:1: connect ECONNREFUSED ::1:1; connect ECONNREFUSED 127.0.0.1:1',
      cause: { code: 'ECONNREFUSED' },
    });
  });

  it('includes the error of a cluster node, and a hint for a missing password', () => {
    const lastNodeError = new Error('ERR This instance has cluster support disabled');
    const cluster = Object.assign(new Error('Failed to refresh slots cache.'), { lastNodeError });
    expect(toLockError(cluster, 'host:1').message).toBe(
      'redis at host:1: Failed to refresh slots cache: ERR This instance has cluster support disabled',
    );
    expect(toLockError(new Error('NOAUTH Authentication required.'), 'host:1').message).toBe(
      'redis at host:1: NOAUTH Authentication required. (the server requires a password; set it in the url or the client options, not with auth())',
    );
  });

  it.each([
    'READONLY You can’t write',
    'LOADING',
    'BUSY',
    'OOM command not allowed',
    'MASTERDOWN',
    'Connection is closed.',
  ])('is retryable: %s', (message) => {
    expect(toLockError(new Error(message), 'host:1').retryable).toBe(true);
  });

  it.each(['NOAUTH x', 'NOPERM x', 'MOVED 1 host:2'])('is permanent: %s', (message) => {
    expect(toLockError(new Error(message), 'host:1').retryable).toBe(false);
  });

  it('names the failed command if the server reports only a line number', () => {
    const line = releaseScript.source.split('\n').findIndex((each) => each.includes("'LREM'")) + 1;
    const refused = new Error(
      `ERR The user executing the script can't run this command script: abc, on @user_script:${line}.`,
    );
    expect(toLockError(refused, 'host:1', { script: releaseScript }).message).toMatch(
      /\(LREM in the release script\)$/,
    );
  });
});
