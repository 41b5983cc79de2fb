import { expect, it } from '@jest/globals';
import { toLockError } from '../../../../lib/stores/sql/mysql/mysql-errors.js';

it.each([
  ['HANDSHAKE_SSL_ERROR', 'Client network socket disconnected before secure TLS connection was established', true],
  ['HANDSHAKE_NO_SSL_SUPPORT', 'Server does not support secure connection', false],
])('%s (%s) is retryable: %s', (code, message, retryable) => {
  expect(toLockError(Object.assign(new Error(message), { code }), 'db:3306')).toMatchObject({ retryable });
});

it('a deadlock is a typed, retryable error', () => {
  const error = toLockError(
    Object.assign(new Error('Deadlock found'), { errno: 1213, sql: 'SELECT secret' }),
    'host:1/db',
  );
  expect(error).toMatchObject({
    code: 'LOCK_STORE',
    retryable: true,
    message: expect.stringContaining('The server detected a deadlock'),
  });
  expect(JSON.stringify(error.cause)).not.toContain('secret');
});
