import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { randomUUID } from 'node:crypto';
import { onceInTransaction, type OnceOptions } from '../../../lib/transaction/index.js';
import type { Connection } from './concurrent-work.js';

/** Defines the tests of what a repeated call of `onceInTransaction()` receives, on any database. */
export function onceRepeats(connection: () => Connection): void {
  describe('a repeat of onceInTransaction()', () => {
    /** Commits even after an error, as a caller may. */
    async function once(key: string, callback: () => unknown, options: OnceOptions = {}) {
      await connection().sql('BEGIN');
      try {
        return await onceInTransaction(connection().tx(), key, options, callback);
      } finally {
        await connection().sql('COMMIT');
      }
    }
    const mustNotRun = () => Promise.reject(new Error('the callback has run again'));
    const countRows = async () =>
      Number(
        (await connection().sql('SELECT COUNT(*) AS total FROM distributed_lock_once WHERE length(result) > 0'))[0]![
          'total'
        ],
      );

    const upper = (id: string) => `${id.slice(0, -1).toUpperCase()}F`;
    const mixed = (id: string) => `${id.slice(0, -1)}F`;
    const lower = (id: string) => `${id.slice(0, -1)}f`;

    it.each([
      ['upper', 'lower', upper, lower],
      ['lower', 'upper', lower, upper],
      ['upper', 'mixed', upper, mixed],
    ])('with a UUID in %s and then in %s case is replayed', async (_, __, first, second) => {
      const [id, before] = [`a${randomUUID().slice(1)}`, await countRows()];
      expect(await once(first(id), () => 'paid')).toEqual({ first: true, result: 'paid' });
      expect(await countRows()).toBe(before + 1);
      expect(await once(second(id), mustNotRun)).toEqual({ first: false, result: 'paid' });
    });

    it('within its own callback is refused in the other case too', async () => {
      const id = randomUUID();
      const nested = () => onceInTransaction(connection().tx(), upper(id), mustNotRun);
      await expect(once(lower(id), nested)).rejects.toThrow('uses the same key again');
    });

    // A string counts one byte more than its length.
    it.each([
      [{}, 999_999],
      [{ maxSize: 1_200_000 }, 1_199_999],
      [{ maxSize: 10, serialize: String, deserialize: String }, 9],
    ])('with %j receives %d characters, and 410 for one more', async (options, length) => {
      using warn = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
      const [fits, exceeds, text] = [randomUUID(), randomUUID(), 'x'.repeat(length)];
      await once(fits, () => text, options);
      expect((await once(fits, mustNotRun, options)).result).toHaveLength(length);
      expect(warn).not.toHaveBeenCalled();

      expect((await once(exceeds, () => `${text}x`, options)).result).toHaveLength(length + 1);
      expect(warn.mock.calls).toEqual([[expect.stringContaining(`${length + 2} bytes, but maxSize is ${length + 1}`)]]);
      await expect(once(exceeds, mustNotRun, options)).rejects.toMatchObject({
        code: 'IDEMPOTENCY_NOT_REPLAYABLE',
        status: 410,
      });
    });

    it.each([0, 1.5, '1mb', null])('cannot follow a call with maxSize: %j, which is refused', async (maxSize) => {
      await expect(once(randomUUID(), mustNotRun, { maxSize: maxSize as number })).rejects.toThrow(
        'but must be a whole number from 1',
      );
    });

    describe('with a fingerprint', () => {
      const FIVE = { fingerprint: { amount: 5, currency: 'EUR' } };
      const SIX = { fingerprint: { amount: 6, currency: 'EUR' } };
      const MISMATCH = { code: 'IDEMPOTENCY_MISMATCH', status: 422 };

      it('is replayed only for the same content, in any spelling of its key', async () => {
        const id = randomUUID();
        await once(upper(id), () => 'paid', FIVE);
        for (const key of [upper(id), lower(id)]) {
          await expect(once(key, mustNotRun, SIX)).rejects.toMatchObject({ ...MISMATCH, key });
          await expect(once(key, mustNotRun)).rejects.toMatchObject(MISMATCH);
          const reordered = { fingerprint: { currency: 'EUR', amount: 5 } };
          expect(await once(key, mustNotRun, reordered)).toEqual({ first: false, result: 'paid' });
        }
      });

      it('receives the result of a call that had none', async () => {
        const key = randomUUID();
        await once(key, () => 'paid');
        expect(await once(key, mustNotRun, FIVE)).toEqual({ first: false, result: 'paid' });
      });

      it('is compared with the content from before the callback', async () => {
        const [key, fingerprint] = [randomUUID(), { ...FIVE.fingerprint }];
        await once(key, () => (fingerprint.amount = 6), { fingerprint });
        expect(await once(key, mustNotRun, FIVE)).toEqual({ first: false, result: 6 });
      });

      it('is compared even if the result was not stored', async () => {
        using _ = jest.spyOn(Logger.prototype, 'warn').mockReturnValue();
        const key = randomUUID();
        await once(key, () => 'paid', { ...FIVE, maxSize: 1 });
        await expect(once(key, mustNotRun, SIX)).rejects.toMatchObject(MISMATCH);
        await expect(once(key, mustNotRun, FIVE)).rejects.toMatchObject({ detail: expect.stringContaining('maxSize') });
      });

      it.each([
        ['fingerprint is a function, but must be the value to compare', () => 5],
        ['fingerprint is a promise, but must be the value to compare', Promise.resolve(5)],
        ['the fingerprint contains an instance of URL', { link: new URL('https://example.com') }],
      ])('is refused if %s', async (message, fingerprint) => {
        await expect(once(randomUUID(), mustNotRun, { fingerprint })).rejects.toThrow(message);
      });
    });

    const forgetful = () => undefined;

    it('fails if serialize has returned nothing', async () => {
      const [key, codec] = [randomUUID(), { serialize: forgetful, deserialize: String }];
      await expect(once(key, () => 'paid', codec)).rejects.toThrow('serialize returned undefined');
      await expect(once(key, mustNotRun, codec)).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
    });

    it.each([forgetful, async () => undefined])('fails until deserialize returns the result', async (deserialize) => {
      const [key, codec] = [randomUUID(), { serialize: String, deserialize }];
      await once(key, () => 'paid', codec);
      await expect(once(key, mustNotRun, codec)).rejects.toThrow('deserialize returned undefined');
      expect(await once(key, mustNotRun, { ...codec, deserialize: String })).toEqual({ first: false, result: 'paid' });
    });

    it.each([undefined, null])('receives undefined from a converter that was given %s', async (result) => {
      for (const serialize of [forgetful, () => result]) {
        const [key, codec] = [randomUUID(), { serialize, deserialize: forgetful }];
        await once(key, () => result, codec);
        expect(await once(key, mustNotRun, codec)).toEqual({ first: false, result: undefined });
      }
    });
  });
}
