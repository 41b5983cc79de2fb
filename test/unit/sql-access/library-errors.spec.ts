import { expect, it } from '@jest/globals';
import { saysTransactionEnded, serverError } from '../../../lib/sql-access/library-errors.js';

const error = (message: string, fields: object): Error => Object.assign(new Error(message), fields);
const pg = error('deadlock detected', { code: '40P01' });
const mysql2 = error('Deadlock found', { code: 'ER_LOCK_DEADLOCK', errno: 1213 });
const adapter = (cause: object) => error('', { code: 'P2034', meta: { driverAdapterError: error('', { cause }) } });

it.each<[string, Error, { state?: string; errno?: number }]>([
  ['pg', pg, { state: '40P01' }],
  ['mysql2 and mariadb', mysql2, { errno: 1213 }],
  ['TypeORM', error('', { driverError: pg, code: '40P01' }), { state: '40P01' }],
  ['Drizzle', error('Failed query', { cause: mysql2 }), { errno: 1213 }],
  ['Sequelize', error('', { original: mysql2 }), { errno: 1213 }],
  ['Prisma 6', error('', { code: 'P2010', meta: { code: '1213', message: 'Deadlock found' } }), { errno: 1213 }],
  ['Prisma 7 on adapter-pg', adapter({ originalCode: '40P01', kind: 'TransactionWriteConflict' }), { state: '40P01' }],
  ['Prisma 7 on adapter-pg, by another field', adapter({ kind: 'postgres', code: '55P03' }), { state: '55P03' }],
  ['Prisma 7 on adapter-mariadb', adapter({ originalCode: '1213', kind: 'TransactionWriteConflict' }), { errno: 1213 }],
  ['Prisma 7 on adapter-mariadb, as a number', adapter({ kind: 'mysql', code: 1205 }), { errno: 1205 }],
  ['the operating system', error('', { code: 'EPIPE', errno: -32 }), {}],
  ['Prisma itself', error('', { code: 'P2024', meta: {} }), {}],
])("finds the server's code in an error of %s", (_, given, { state, errno }) => {
  expect(serverError(given)).toEqual({ state, errno });
});

it('stops at an error that is its own cause', () => {
  const circle = error('', {});
  circle.cause = circle;
  expect(serverError(circle)).toEqual({ state: undefined, errno: undefined });
});

it("recognizes Prisma's code for a transaction that has ended", () => {
  expect(saysTransactionEnded(error('Transaction API error: …', { code: 'P2028' }))).toBe(true);
  expect(saysTransactionEnded(error('…', { code: 'P2010' }))).toBe(false);
});
