import { describe, expect, it, jest } from '@jest/globals';
import { LockErrorCode } from '../../../lib/core/errors/index.js';
import { lockInTransaction, onceInTransaction, type SqlClient } from '../../../lib/transaction/index.js';

const tx = { dialect: 'postgres' as const, query: async () => [], execute: async () => 0 };
const lock = (given: unknown, key: unknown, options?: unknown): Promise<unknown> =>
  lockInTransaction(given as SqlClient, key as string, options as object);

describe('the arguments of lockInTransaction', () => {
  it.each([undefined, null, '', Number.NaN, {}, [], 'half \ud800'])('refuses the key %p', async (key) => {
    await expect(lock(tx, key)).rejects.toMatchObject({ code: LockErrorCode.Key });
  });

  it.each(
    [
      [[], 'the list of keys is empty'],
      [['a', ''], 'Nothing was locked'],
      [['a', ['b']], 'Nothing was locked'],
      [Array.from({ length: 1_001 }, (_, index) => `k${index}`), 'at most 1000'],
      [new Array(2 ** 32 - 1), 'at most 1000'],
    ].map(([keys, message]) => ({ keys, message: message as string })),
  )('refuses a list before any statement: $message', async ({ keys, message }) => {
    const query = jest.fn();
    await expect(lock({ ...tx, query, execute: query }, keys)).rejects.toMatchObject({
      code: LockErrorCode.Key,
      message: expect.stringContaining(message),
    });
    expect(query).not.toHaveBeenCalled();
  });

  it.each([undefined, null, 'tx', {}, () => undefined, { query: () => undefined }, { dialect: 'postgres' }])(
    'refuses %p as a transaction, and names what is accepted',
    async (given) => {
      await expect(lock(given, 'k')).rejects.toMatchObject({
        code: LockErrorCode.Options,
        message: expect.stringMatching(/pg.*mysql2.*TypeORM.*Knex.*Kysely.*dialect/),
      });
    },
  );

  it.each([
    [{ waitt: 1 }, /there is no option "waitt".*Did you mean "wait"/],
    [{ wait: -1 }, /wait/],
    [{ wait: 'soon' }, /wait/],
    [{ mode: 'named' }, /mode is 'named'/],
    [{ fencing: 'yes' }, /fencing/],
    [{ table: 'a"; DROP TABLE b' }, /table/],
    [{ schema: 'a"; DROP TABLE b' }, /schema/],
    [{ commandTimeout: Infinity }, /commandTimeout/],
    [[], /options/],
    [null, /options/],
  ])('refuses the options %p', async (options, message) => {
    await expect(lock(tx, 'k', options)).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringMatching(message),
    });
  });

  it.each(['"', "'", '\\', '$lock$', '\0'])('refuses %j in a name, where it could end a quotation', async (text) => {
    await expect(lock(tx, 'k', { schema: `a${text}b` })).rejects.toThrow('must be the name of one schema');
    await expect(lock(tx, 'k', { table: `a${text}b` })).rejects.toThrow('must be a plain identifier');
  });

  it('refuses advisory locks on MySQL, and says why', async () => {
    await expect(lock({ ...tx, dialect: 'mysql' }, 'k', { mode: 'advisory' })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining('a commit would not release it'),
    });
  });

  it('refuses a schema on MySQL', async () => {
    await expect(lock({ ...tx, dialect: 'mysql' }, 'k', { schema: 'sales' })).rejects.toThrow(
      'schema is for PostgreSQL',
    );
  });

  it('rejects an adapter that returns no rows', async () => {
    await expect(lock(tx, 'k', { mode: 'row' })).rejects.toMatchObject({
      code: LockErrorCode.Options,
      message: expect.stringContaining('no rows'),
    });
  });

  it.each([[[[1]]], [{ rows: [[1]] }], [[[[1]], []]]])(
    'rejects an adapter that returns its rows as %j',
    async (rows) => {
      await expect(lock({ ...tx, query: async () => rows }, 'k', { mode: 'row' })).rejects.toMatchObject({
        code: LockErrorCode.Options,
        message: expect.stringContaining('rows as objects'),
      });
    },
  );

  it.each([
    ['lockInTransaction', 'k', (given: SqlClient) => lockInTransaction(given, 'k')],
    ['onceInTransaction', 'once:k', (given: SqlClient) => onceInTransaction(given, 'k', () => 'ran')],
  ])('%s() reports a reply that it does not understand as an outage', async (_, key, call) => {
    await expect(call({ ...tx, query: async () => [{}] })).rejects.toMatchObject({
      code: LockErrorCode.Unavailable,
      key,
      detail: expect.stringContaining('not understood'),
      cause: expect.objectContaining({ code: LockErrorCode.Store }),
    });
  });

  it.each([
    [0, LockErrorCode.Contended],
    [60_000, LockErrorCode.Unavailable],
  ])("reports PostgreSQL's cancellation of a wait of %d ms as %s", async (wait, code) => {
    const query = async () => [
      { state: 'block', taken: '0', code: '57014', message: 'canceling statement due to user request' },
    ];
    await expect(lock({ ...tx, query }, 'k', { wait })).rejects.toMatchObject({ code });
  });

  it('finds the code of the server in the errors that libraries wrap', async () => {
    const inside = Object.assign(new Error('deep'), { code: '25P02' });
    const wrappers = [
      { driverError: inside },
      { cause: inside },
      { code: 'P2010', meta: { code: '25P02' } },
      { previous: { cause: inside } },
    ];
    for (const wrapper of wrappers) {
      const query = async (): Promise<never> => {
        throw Object.assign(new Error('wrapped'), wrapper);
      };
      await expect(lock({ dialect: 'postgres', query, execute: query }, 'k')).rejects.toMatchObject({
        reason: 'aborted',
      });
    }
  });
});
