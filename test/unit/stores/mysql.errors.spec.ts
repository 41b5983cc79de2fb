import { expect, it } from '@jest/globals';
import { toLockError } from '../../../lib/stores/sql/mysql/mysql-errors.js';

it.each([
  ['HANDSHAKE_SSL_ERROR', 'Client network socket disconnected before secure TLS connection was established', true],
  ['HANDSHAKE_NO_SSL_SUPPORT', 'Server does not support secure connection', false],
])('%s (%s) is retryable: %s', (code, message, retryable) => {
  expect(toLockError(Object.assign(new Error(message), { code }), 'db:3306')).toMatchObject({ retryable });
});

it.each([
  [3058, 'GET_LOCK() detected a deadlock'],
  [1213, 'The server detected a deadlock'],
])('the server error %i is a typed, retryable error', (errno, hint) => {
  const error = toLockError(Object.assign(new Error('Deadlock found'), { errno, sql: 'SELECT secret' }), 'host:1/db');
  expect(error).toMatchObject({ code: 'LOCK_STORE', retryable: true, message: expect.stringContaining(hint) });
  expect(JSON.stringify(error.cause)).not.toContain('secret');
});
