import {
  BadRequestException,
  Body,
  Controller,
  Headers,
  HttpException,
  Injectable,
  Logger,
  Param,
  Post,
  Res,
  type Type,
} from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { defer } from 'rxjs';
import { Observable, of } from 'rxjs';
import {
  header,
  IdempotencyConflictError,
  IdempotencyMismatchError,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { DistributedLock, LockModule } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { http1Platforms } from '../../support/nest/platforms.js';
import { slow } from '../../support/slow.js';
import { elapse } from '../../support/time.js';
import { useVirtualTime } from '../../support/virtual-time.js';

const LOST_WARNING = expect.stringContaining('may have run too');

const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

async function start(options: Partial<IdempotencyModuleOptions>, types: { providers?: Type[]; controllers?: Type[] }) {
  const module = Test.createTestingModule({
    imports: [
      IdempotencyModule.forRoot({ records: memoryRecords(), ...options }),
      LockModule.forRoot({ store: memoryStore() }),
    ],
    ...types,
  });
  const app = await module.setLogger(silent).compile();
  closing.push(() => app.close());
  return app;
}

describe('IdempotencyService', () => {
  useVirtualTime();

  async function service(options: Partial<IdempotencyModuleOptions> = {}) {
    const app = await (await start(options, {})).init();
    return app.get(IdempotencyService);
  }

  it('runs a callback once, and replays its result unchanged to all other calls', async () => {
    const idempotency = await service();
    const result = {
      at: new Date(5),
      big: 5n,
      bytes: Buffer.from('x'),
      map: new Map([[1, new Set(['a'])]]),
      none: undefined,
    };
    const body = jest.fn(async () => {
      await elapse(50);
      return result;
    });
    const calls = Array.from({ length: 20 }, () => idempotency.run('pay:1', body));
    for (const found of [...(await Promise.all(calls)), await idempotency.run('pay:1', body)]) {
      expect(found).toEqual(result);
      expect(found.at.getTime()).toBe(5);
    }
    expect(body).toHaveBeenCalledTimes(1);
    expect(await idempotency.run<unknown>('pay:2', () => Promise.resolve())).toBeUndefined();
  });

  it('runs again after a failure, unless storeIf selects it', async () => {
    const idempotency = await service();
    const broken = jest.fn(() => Promise.reject(new BadRequestException('down')));
    const refused = jest.fn(() => Promise.reject(new BadRequestException({ reason: 'no money' })));
    for (let call = 0; call < 2; call += 1) {
      await expect(idempotency.run('broken', broken)).rejects.toThrow('down');
      const error: unknown = await idempotency
        .run('refused', { storeIf: () => true }, refused)
        .catch((thrown: unknown) => thrown);
      expect(error).toBeInstanceOf(HttpException);
      expect([(error as HttpException).getStatus(), (error as HttpException).getResponse()]).toEqual([
        400,
        { reason: 'no money' },
      ]);
    }
    expect([broken.mock.calls.length, refused.mock.calls.length]).toEqual([2, 1]);
    const storeIf = ({ result }: { result?: unknown }) => result === 'final';
    expect(await idempotency.run('k', { storeIf }, () => 'draft')).toBe('draft');
    expect(await idempotency.run('k', { storeIf }, () => 'final')).toBe('final');
    expect(await idempotency.run('k', { storeIf }, () => 'later')).toBe('final');
  });

  it('rejects a different payload, and a concurrent call with wait: 0', async () => {
    const idempotency = await service();
    await idempotency.run('k', { fingerprint: { a: 1, b: [2] } }, () => 1);
    expect(await idempotency.run('k', { fingerprint: { b: [2], a: 1 } }, () => 2)).toBe(1);
    await expect(idempotency.run('k', { fingerprint: { a: 2 } }, () => 3)).rejects.toBeInstanceOf(
      IdempotencyMismatchError,
    );
    const slow = idempotency.run('slow', () => elapse(200));
    for (const options of [{ wait: 0 }, { wait: 50 }] as const) {
      await expect(idempotency.run('slow', options, () => 4)).rejects.toBeInstanceOf(IdempotencyConflictError);
    }
    await slow;
  });

  it('keeps the key during a slow callback, and frees the key of a crashed process', async () => {
    const records = memoryRecords();
    const idempotency = await service({ records, lockTtl: '150ms' });
    const body = jest.fn(() => elapse(600, 'done'));
    const first = idempotency.run('slow', body);
    await elapse(400);
    expect(await idempotency.run('slow', body)).toBe('done');
    expect(await first).toBe('done');
    expect(body).toHaveBeenCalledTimes(1);
    await records.acquire('dead', 'process', '', 200);
    expect(await idempotency.run('dead', () => 'taken over')).toBe('taken over');
  });

  it('runs again after a crash before the record is stored, and replays after a crash that follows it', async () => {
    const records = memoryRecords();
    let cut: 'before' | 'behind' | undefined;
    const complete = records.complete.bind(records);
    records.complete = async (...args) => {
      if (cut === 'before') throw new Error('the connection is lost');
      const done = await complete(...args);
      if (cut === 'behind') throw new Error('the reply is lost');
      return done;
    };
    const idempotency = await service({ records, lockTtl: '150ms' });
    let runs = 0;
    const body = () => (runs += 1);
    cut = 'before';
    expect(await idempotency.run('before', body)).toBe(1);
    cut = undefined;
    expect(await idempotency.run('before', body)).toBe(2);
    cut = 'behind';
    expect(await idempotency.run('behind', body)).toBe(3);
    cut = undefined;
    expect(await idempotency.run('behind', body)).toBe(3);
  });

  it('keeps records in several named stores', async () => {
    const idempotency = await service({ records: { default: memoryRecords(), other: memoryRecords() } });
    expect(await idempotency.run('k', () => 'a')).toBe('a');
    expect(await idempotency.run('k', { store: 'other' }, () => 'b')).toBe('b');
    expect(await idempotency.run('k', () => 'c')).toBe('a');
    await expect(idempotency.run('k', { store: 'none' }, () => 'd')).rejects.toThrow(/The module has: default, other/);
  });

  it('keeps concurrent calls with one key in two stores apart', async () => {
    const idempotency = await service({ records: { default: memoryRecords(), other: memoryRecords() } });
    const stores = ['default', 'other', 'default', 'other'];
    const calls = stores.map((store) => idempotency.run('k', { store }, () => elapse(50, store)));
    expect(await Promise.all(calls)).toEqual(stores);
  });

  it.each([
    ['24 hours by default', {}, {}, 24],
    ["the module's retain", { retain: '2h' }, {}, 2],
    ["the call's retain", { retain: '2h' }, { retain: '3h' }, 3],
  ] as const)('replays a result for %s', async (_, defaults, options, hours) => {
    const idempotency = await service(defaults);
    await idempotency.run('k', options, () => 'first');
    await elapse(hours * 3_600_000 - 1_000);
    expect(await idempotency.run('k', () => 'early')).toBe('first');
    await elapse(2_000);
    expect(await idempotency.run('k', () => 'late')).toBe('late');
  });

  it('keeps the key through an outage that ends shortly before its lease', async () => {
    const records = memoryRecords();
    const extend = jest.spyOn(records, 'extend').mockRejectedValue(new Error('connection lost'));
    const [one, other] = [await service({ records, lockTtl: '30s' }), await service({ records })];
    const first = one.run('k', () => elapse(40_000, 'first'));
    await elapse(27_000);
    extend.mockRestore();
    await elapse(4_000);
    expect(await Promise.all([first, other.run('k', () => 'again')])).toEqual(['first', 'first']);
  });

  it('keeps the key although one renewal gets no reply', async () => {
    const records = memoryRecords();
    jest.spyOn(records, 'extend').mockReturnValueOnce(new Promise(() => undefined));
    const [one, other] = [await service({ records, lockTtl: '30s' }), await service({ records })];
    const first = one.run('k', () => elapse(50_000, 'first'));
    await elapse(35_000);
    expect(await Promise.all([first, other.run('k', () => 'again')])).toEqual(['first', 'first']);
  });

  it('renews the key for a whole lockTtl', async () => {
    const records = memoryRecords();
    const [one, other] = [await service({ records, lockTtl: '30s' }), await service({ records })];
    const first = one.run('k', () => elapse(39_000, 'first'));
    await elapse(11_000);
    jest.spyOn(records, 'extend').mockRejectedValue(new Error('connection lost'));
    expect(await Promise.all([first, other.run('k', () => 'again')])).toEqual(['first', 'first']);
  });

  it('keeps the key while it retries the write of the record', async () => {
    const records = memoryRecords();
    const complete = jest.spyOn(records, 'complete').mockRejectedValue(new Error('connection lost'));
    const [one, other] = [await service({ records, lockTtl: '9s' }), await service({ records })];
    const calls = [one.run('k', () => elapse(2_500, 'first')), other.run('k', () => 'again')];
    await elapse(10_500);
    complete.mockRestore();
    expect(await Promise.all(calls)).toEqual(['first', 'first']);
  });

  describe('with a store that refuses large records', () => {
    const LARGE = 'x'.repeat(100_000);
    const NOT_REPLAYABLE = { code: 'IDEMPOTENCY_NOT_REPLAYABLE', detail: expect.stringContaining('too large') };

    /** @param delay how long the store takes to refuse a record, in ms */
    function limitedRecords(delay = 0) {
      const records = memoryRecords();
      const write = records.complete.bind(records);
      const complete = jest.spyOn(records, 'complete').mockImplementation(async (key, owner, content, retain) => {
        if (String(content).length < LARGE.length) return write(key, owner, content, retain);
        await elapse(delay);
        throw new Error('connection lost');
      });
      return { records, complete };
    }

    it.each([
      { delay: 0, lockTtl: 20_000, within: 1_000 },
      { delay: 1_000, lockTtl: 3_000, within: 5_000 },
      { delay: 5_000, lockTtl: 3_000, within: 11_000 },
    ])('records that the call has run, if a refusal takes $delay ms', async ({ delay, lockTtl, within }) => {
      using warn = jest.spyOn(Logger.prototype, 'warn');
      const { records, complete } = limitedRecords(delay);
      const [one, other] = [await service({ records, lockTtl }), await service({ records })];
      const start = performance.now();

      const calls = await Promise.allSettled([one.run('k', () => LARGE), other.run('k', () => 'again')]);

      expect(calls).toMatchObject([{ value: LARGE }, { reason: NOT_REPLAYABLE }]);
      expect(performance.now() - start).toBeLessThan(within);
      expect(complete.mock.calls.length).toBeLessThanOrEqual(6);
      expect(warn).toHaveBeenLastCalledWith(expect.stringMatching(/did not accept a record of \d+ bytes.*maxSize/));
    });

    it('writes the full record after timeouts, which congestion causes too', async () => {
      const { records, complete } = limitedRecords(1_000);
      const idempotency = await service({ records });
      const first = idempotency.run('k', () => LARGE);
      await elapse(14_000);
      complete.mockRestore();
      await first;

      expect(await idempotency.run('k', () => 'again')).toBe(LARGE);
    });

    it('writes a small result in full, however often it is refused while renewals succeed', async () => {
      const { records, complete } = limitedRecords();
      for (let refusals = 0; refusals < 5; refusals += 1) complete.mockRejectedValueOnce(new Error('connection lost'));
      const idempotency = await service({ records });
      await idempotency.run('k', () => 'small');

      expect(await idempotency.run('k', () => 'again')).toBe('small');
    });

    it('does not take its own small record for that of another call, if the reply was lost', async () => {
      using warn = jest.spyOn(Logger.prototype, 'warn');
      const records = memoryRecords();
      const write = records.complete.bind(records);
      let isWritten = false;
      jest.spyOn(records, 'complete').mockImplementation(async (key, owner, content, retain) => {
        if (isWritten) return false;
        if (String(content).length < LARGE.length) isWritten = await write(key, owner, content, retain);
        throw new Error('connection lost');
      });

      expect(await (await service({ records })).run('k', () => LARGE)).toBe(LARGE);

      expect(warn).not.toHaveBeenCalledWith(LOST_WARNING);
    });
  });

  slow(() => {
    it('writes the full record after an outage, whenever that ends', async () => {
      // In the last quarter of lockTtl, the steps are short enough for some outages to end during a write.
      for (let outage = 1; outage < 20_000; outage += outage < 15_000 ? Math.ceil(outage / 5) : 150) {
        const records = memoryRecords();
        const end = performance.now() + outage;
        // A request takes a while, and fails if it was sent during the outage.
        for (const method of ['complete', 'extend'] as const) {
          const send = records[method].bind(records) as (...args: unknown[]) => Promise<boolean>;
          records[method] = (...args: unknown[]) =>
            elapse(200, performance.now() < end).then((fails) =>
              fails ? Promise.reject(new Error('down')) : send(...args),
            );
        }
        const idempotency = await service({ records });
        await idempotency.run('k', () => 'first');
        expect(await idempotency.run('k', () => 'again')).toBe('first');
      }
    });
  });

  it('escapes control characters of keys, errors and records in the log', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn');
    using error = jest.spyOn(Logger.prototype, 'error');
    const forged = 'x\nforged';
    const fail = (): never => {
      throw new Error(forged);
    };
    const records = memoryRecords();
    const idempotency = await service({ records, lockTtl: '100ms' });
    await records.acquire('unreadable', 'owner', '', 1_000);
    await records.complete('unreadable', 'owner', `${forged}.a.b.c`, 1_000);
    await expect(idempotency.run('unreadable', () => 1)).rejects.toThrow();
    jest.spyOn(records, 'complete').mockRejectedValue(new Error(forged));
    await idempotency.run(forged, { storeIf: fail, serialize: fail, deserialize: fail }, () => 1);
    const lines = (...parts: string[]) =>
      parts.map((part) => [expect.stringMatching(`^.*${part}.*\\\\u000aforged.*$`)]);
    expect(warn.mock.calls).toEqual(lines('cannot be read', 'cannot be replayed', 'did not confirm'));
    expect(error.mock.calls).toEqual(lines('storeIf failed', 'could not be stored'));
  });

  it.each([false, null, { ok: false }])('records %j as a success', async (result) => {
    const idempotency = await service();
    await idempotency.run('k', () => result);
    expect(await idempotency.run('k', () => 'again')).toEqual(result);
  });

  it('does not free the key of a call that is still running when the application has closed', async () => {
    const records = memoryRecords();
    const other = await service({ records });
    const app = await (await start({ records, shutdownTimeout: 0 }, {})).init();
    const first = app.get(IdempotencyService).run('k', () => elapse(5_000));
    await elapse(10);
    await app.close();
    await expect(other.run('k', { wait: 0 }, () => 'again')).rejects.toBeInstanceOf(IdempotencyConflictError);
    await first;
  });

  it('retries a failed write of the record as the same owner', async () => {
    const records = memoryRecords();
    const complete = jest.spyOn(records, 'complete').mockRejectedValueOnce(new Error('connection lost'));
    const [one, other] = [await service({ records }), await service({ records })];
    const calls = [one.run('k', () => 'first'), other.run('k', { wait: '1s' }, () => 'again')];
    expect(await Promise.all(calls)).toEqual(['first', 'first']);
    expect(complete.mock.calls[1]).toEqual(complete.mock.calls[0]);
  });

  it('gives a call that lost its lease the result of the call that took over', async () => {
    const records = memoryRecords();
    jest.spyOn(records, 'extend').mockRejectedValue(new Error('connection lost'));
    const [one, other] = [await service({ records, lockTtl: '100ms' }), await service({ records })];
    const first = one.run('k', () => elapse(300, 'first'));
    await elapse(200);
    expect(await Promise.all([first, other.run('k', () => elapse(3_000, 'second'))])).toEqual(['second', 'second']);
  });

  it('does not give a call that lost its lease the result of another payload', async () => {
    const records = memoryRecords();
    jest.spyOn(records, 'extend').mockRejectedValue(new Error('connection lost'));
    const [one, other] = [await service({ records, lockTtl: '100ms' }), await service({ records })];
    const first = one.run('k', { fingerprint: 5 }, () => elapse(300, 'paid 5'));
    await elapse(200);
    const second = other.run('k', { fingerprint: 9 }, () => 'paid 9');
    expect(await Promise.all([first, second])).toEqual(['paid 5', 'paid 9']);
  });

  it('retains the result and the payload of a call that lost its lease if no other took over, and warns', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn');
    const records = memoryRecords();
    jest.spyOn(records, 'extend').mockRejectedValue(new Error('connection lost'));
    const idempotency = await service({ records, lockTtl: '100ms' });
    await idempotency.run('k', { fingerprint: 5 }, () => elapse(300, 'first'));
    expect(warn).toHaveBeenCalledWith(LOST_WARNING);
    await elapse(60_000);
    await expect(idempotency.run('k', () => 'again')).rejects.toBeInstanceOf(IdempotencyMismatchError);
    expect(await idempotency.run('k', { fingerprint: 5 }, () => 'again')).toBe('first');
  });

  it.each([
    ['returns nothing, like the other', () => undefined],
    ['returns another value', () => 'first'],
    ['fails', () => Promise.reject(new Error('declined'))],
  ])('warns of a second run if the call whose record was deleted %s', async (_, end) => {
    using warn = jest.spyOn(Logger.prototype, 'warn');
    const records = memoryRecords();
    const acquire = jest.spyOn(records, 'acquire');
    const [one, other] = [await service({ records }), await service({ records })];
    const first = one.run('k', () => elapse(2_000).then<unknown>(end));
    await elapse(1_000);
    await records.release('k', acquire.mock.calls[0]![1]);

    await Promise.allSettled([first, other.run('k', () => undefined)]);

    expect(warn.mock.calls).toEqual([[expect.stringMatching(/expired or was deleted.*may have run too/)]]);
  });

  it('does not warn of a second run if only the reply to its own write was lost', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn');
    const records = memoryRecords();
    const write = records.complete.bind(records);
    jest.spyOn(records, 'complete').mockImplementationOnce(async (...args) => {
      await write(...args);
      throw new Error('connection lost');
    });

    await (await service({ records })).run('k', () => undefined);

    expect(warn.mock.calls).toEqual([[expect.stringContaining('did not confirm the completion')]]);
  });

  it('refuses to replay cookies', async () => {
    await expect(service({ replayHeaders: ['Set-Cookie'] })).rejects.toThrow('never replayed');
  });

  it('applies the default when storeIf throws, and runs again after a transient error', async () => {
    const idempotency = await service();
    const storeIf = (): boolean => {
      throw new TypeError('no data');
    };
    expect(await idempotency.run('k', { storeIf }, () => 'first')).toBe('first');
    expect(await idempotency.run('k', () => 'again')).toBe('first');
    const busy = () => Promise.reject(new HttpException('too many', 429));
    await expect(idempotency.run('busy', busy)).rejects.toThrow('too many');
    expect(await idempotency.run('busy', () => 'later')).toBe('later');
  });

  it.each<[string, () => unknown]>([
    ['is async', async () => false],
    ['is async and throws', () => Promise.reject(new TypeError('no data'))],
    ['returns the promise of a library', () => ({ then: (resolve: (value: boolean) => void) => resolve(true) })],
  ])('applies the default, and logs the fix, when storeIf %s', async (_, storeIf) => {
    const idempotency = await service({ storeIf: storeIf as never });
    using error = jest.spyOn(Logger.prototype, 'error');
    await expect(idempotency.run('k', () => Promise.reject(new Error('down')))).rejects.toThrow('down');
    expect(await idempotency.run('k', () => 'second')).toBe('second');
    expect(await idempotency.run('k', () => 'third')).toBe('second');
    const line = expect.stringMatching(/^run\(\), key "k": storeIf failed, .* returned a promise.* synchronous/);
    expect(error.mock.calls).toEqual([[line], [line]]);
  });

  it('applies the default, and logs the fix, when storeIf lacks its return', async () => {
    const idempotency = await service({ storeIf: (() => undefined) as never });
    using error = jest.spyOn(Logger.prototype, 'error');
    await idempotency.run('k', () => 'first');
    expect(await idempotency.run('k', () => 'again')).toBe('first');
    expect(error.mock.calls).toEqual([[expect.stringMatching(/storeIf failed, .* returned undefined/)]]);
  });

  it.each([
    [1, 'first'],
    [{}, 'first'],
    [0, 'again'],
    [null, 'again'],
  ])('takes %p from storeIf for true or false', async (value, expected) => {
    const idempotency = await service({ storeIf: () => value as never });
    await idempotency.run('k', () => 'first');
    expect(await idempotency.run('k', () => 'again')).toBe(expected);
  });

  it.each([
    [null, /the options are null/],
    [{ fingerprint: () => 1 }, /fingerprint is a function/],
  ])('rejects invalid options: %p', async (options, message) => {
    const idempotency = await service();
    await expect(idempotency.run('k', options as never, () => 1)).rejects.toThrow(message);
  });

  it('encrypts results, decrypts those of an older key, and rejects content from another record', async () => {
    const records = memoryRecords();
    const [old, next] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2).toString('base64')];
    const before = await service({ records, encryption: { keys: { old }, current: 'old' } });
    expect(await before.run('k', () => 'secret')).toBe('secret');
    const found = await records.acquire('k', 'x', '', 1_000);
    expect(JSON.stringify(found)).not.toContain(Buffer.from('secret').toString('base64').slice(1, -2));
    const after = await service({ records, encryption: { keys: { old, next }, current: 'next' } });
    expect(await after.run('k', () => 'again')).toBe('secret');
    const response = found.state === 'completed' ? found.response : undefined;
    await records.acquire('other', 'x', '', 1_000);
    await records.complete('other', 'x', response, 1_000);
    await expect(after.run('other', () => 'again')).rejects.toThrow();
  });
});

describe('@Idempotent', () => {
  const runs: string[] = [];

  @Injectable()
  class Payments {
    @Idempotent('pay:<callback.id>')
    async onCallback(callback: { id: string }): Promise<string> {
      runs.push(callback.id);
      return `paid ${callback.id}`;
    }

    @DistributedLock('stock')
    @Idempotent('above:<id>')
    async above(id: string): Promise<string> {
      runs.push(id);
      return id;
    }

    @Idempotent('below:<id>')
    @DistributedLock('stock')
    async below(id: string): Promise<string> {
      runs.push(id);
      return id;
    }
  }

  it('runs a method once for each key, on either side of a lock', async () => {
    runs.length = 0;
    const app = await (await start({}, { providers: [Payments] })).init();
    const payments = app.get(Payments);
    for (const id of ['1', '1', '2']) expect(await payments.onCallback({ id })).toBe(`paid ${id}`);
    expect(
      await Promise.all([payments.above('3'), payments.above('3'), payments.below('4'), payments.below('4')]),
    ).toEqual(['3', '3', '4', '4']);
    expect(runs.sort()).toEqual(['1', '2', '3', '4']);
  });

  it('refuses a method that returns a stream when the class is defined', () => {
    expect(() => {
      class Files {
        @Idempotent('file:<id>')
        read(id: string): Observable<string> {
          return of(id);
        }
      }
      return Files;
    }).toThrow(/on Files.read: the method returns a stream/);
  });

  it('refuses a key that would give all calls one result', async () => {
    expect(() => {
      class Fixed {
        @Idempotent('pay')
        async pay(_id: string) {}
      }
      return Fixed;
    }).toThrow(/'pay'.* on Fixed.pay: the key has no <…>/);
    const [mail, stock] = [0, 0].map(() => {
      @Injectable()
      class OnPaid {
        @Idempotent('order:<id>')
        async run(id: string) {
          return id;
        }
      }
      return OnPaid;
    });
    const app = await start({}, { providers: [mail!, stock!] });
    await expect(app.init()).rejects.toThrow(/on OnPaid.run: it has the same key or name as .* on OnPaid.run/);
  });

  it('runs an Observable before its result is stored', async () => {
    @Injectable()
    class Payments {
      charged = 0;
      @Idempotent('pay:<id>')
      async pay(id: string): Promise<unknown> {
        return defer(async () => `${id}: ${(this.charged += 1)}`) as unknown;
      }
    }
    const app = await (await start({}, { providers: [Payments] })).init();
    const payments = app.get(Payments);
    expect([await payments.pay('1'), await payments.pay('1'), payments.charged]).toEqual(['1: 1', '1: 1', 1]);
  });

  @Controller('orders')
  class Orders {
    runs = 0;

    @Post(':shop')
    @Idempotent(
      header('Idempotency-Key', {
        required: true,
        scope: (request: { headers: { user?: string } }) => request.headers.user,
      }),
    )
    async create(
      @Param('shop') shop: string,
      @Body() _body: unknown,
      @Headers('user') user: string,
      @Res({ passthrough: true })
      response: { header(name: string, value: string): unknown; status(code: number): unknown },
    ) {
      this.runs += 1;
      response.header('Location', `/orders/${shop}/${this.runs}`);
      response.status(202);
      return { id: this.runs, user };
    }
  }

  it.each(http1Platforms)(
    'distinguishes an empty body from a large one, and two large ones, on %s',
    async (platform, { adapter }) => {
      const testing = await start({}, { controllers: [Orders] });
      const bodyLimit = 4_000_000;
      const app =
        platform === 'Fastify'
          ? testing.createNestApplication(new FastifyAdapter({ bodyLimit }))
          : testing
              .createNestApplication<NestExpressApplication>(adapter())
              .useBodyParser('json', { limit: bodyLimit });
      await app.listen(0, '127.0.0.1');
      closing.unshift(() => app.close());
      const url = `${await app.getUrl()}/orders/x`;
      const post = async (key: string, body?: string) => {
        const headers = { 'Idempotency-Key': key, user: 'ann', ...(body && { 'content-type': 'application/json' }) };
        return (await fetch(url, { method: 'POST', headers, body })).status;
      };
      const large = (end: string) => JSON.stringify({ text: 'x'.repeat(3_000_000) + end });
      expect([await post('large', large('a')), await post('large', large('a'))]).toEqual([202, 202]);
      expect(await post('large', large('b'))).toBe(422);
      expect([await post('empty'), await post('empty'), await post('empty', large('a'))]).toEqual([202, 202, 422]);
    },
  );

  it.each(http1Platforms)(
    'replays the status, headers and body of the first response, on %s',
    async (_, { adapter }) => {
      const testing = await start({}, { controllers: [Orders] });
      const app = testing.createNestApplication(adapter());
      await app.listen(0, '127.0.0.1');
      closing.unshift(() => app.close());
      const url = await app.getUrl();
      const post = async (path: string, key: string | undefined, user: string, body: unknown = { a: 1, b: 2 }) => {
        const headers = {
          'content-type': 'application/json',
          user,
          ...(key !== undefined && { 'Idempotency-Key': key }),
        };
        const response = await fetch(`${url}/orders/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
        const { status } = response;
        return [
          status,
          response.headers.get('location'),
          response.headers.get('idempotent-replayed'),
          await response.json(),
        ] as const;
      };
      expect(await post('x', 'k', 'ann')).toEqual([202, '/orders/x/1', null, { id: 1, user: 'ann' }]);
      expect(await post('x', 'k', 'ann', { b: 2, a: 1 })).toEqual([202, '/orders/x/1', 'true', { id: 1, user: 'ann' }]);
      expect((await post('x', 'k', 'bob'))[3]).toEqual({ id: 2, user: 'bob' });
      expect((await post('x', 'k', 'Ann'))[3]).toEqual({ id: 3, user: 'Ann' });
      expect((await post('x', 'k', 'ann', { other: 1 }))[0]).toBe(422);
      expect((await post('y', 'k', 'ann'))[0]).toBe(422);
      for (const key of [undefined, '']) expect((await post('x', key, 'ann'))[0]).toBe(400);
    },
  );
});
