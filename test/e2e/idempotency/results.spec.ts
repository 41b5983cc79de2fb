import {
  Body,
  ConflictException,
  Controller,
  Get,
  Inject,
  Injectable,
  Param,
  Post,
  Res,
  UploadedFile,
  UseInterceptors,
  type Type,
} from '@nestjs/common';
import { FileFieldsInterceptor, FileInterceptor } from '@nestjs/platform-express';
import { Test } from '@nestjs/testing';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Readable } from 'node:stream';
import {
  header,
  IdempotencyModule,
  IdempotencyService,
  Idempotent,
  type IdempotencyModuleOptions,
} from '../../../lib/idempotency/index.js';
import { LockModule } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { Gate, nextTurn } from '../../support/time.js';

// What a repeated call receives, and which calls count as repeats.
const closing: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0)) await close();
});

async function start(
  types: { providers?: Type[]; controllers?: Type[] },
  options: Partial<IdempotencyModuleOptions> = {},
) {
  const imports = [
    IdempotencyModule.forRoot({ records: memoryRecords(), ...options }),
    LockModule.forRoot({ store: memoryStore() }),
  ];
  const testing = await Test.createTestingModule({ imports, ...types })
    .setLogger(silent)
    .compile();
  const app = testing.createNestApplication();
  closing.push(() => app.close());
  return app.init();
}

const service = async (options: Partial<IdempotencyModuleOptions> = {}) =>
  (await start({}, options)).get(IdempotencyService);

describe('a stored result', () => {
  class User {
    constructor(readonly name: string) {}
  }

  it.each([
    ['result is an instance of User', new User('ann')],
    ['result.users.0.1 is an instance of User', { users: new Map([['ann', new User('ann')]]) }],
    ['result.toJSON is a function', { hash: 'secret', toJSON: () => ({}) }],
    ['result is an instance of Readable', Readable.from([])],
    ['maxSize is 1000', 'x'.repeat(2_000)],
  ])('is returned once and refused to repeats when %s', async (reason, result) => {
    const idempotency = await service({ maxSize: 1_000 });
    expect(await idempotency.run('k', () => result)).toBe(result);
    await expect(idempotency.run('k', () => 'again')).rejects.toMatchObject({
      code: 'IDEMPOTENCY_NOT_REPLAYABLE',
      detail: expect.stringContaining(reason),
    });
  });

  it('keeps its class with serialize and deserialize', async () => {
    const idempotency = await service();
    const codec = { serialize: (user: User) => user.name, deserialize: (name: string) => new User(name) };
    await idempotency.run('k', codec, () => new User('ann'));
    expect(await idempotency.run('k', codec, () => new User('bob'))).toStrictEqual(new User('ann'));
  });

  it('is not created when the callback throws undefined', async () => {
    const idempotency = await service();
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors -- what is tested
    const failed = idempotency.run<unknown>('k', () => Promise.reject());
    await expect(failed).rejects.toBeUndefined();
    expect(await idempotency.run('k', () => 'done')).toBe('done');
  });

  it('may be a built-in exception with storeIf, but not a subclass, which cannot be rebuilt', async () => {
    class Sold extends ConflictException {}
    const idempotency = await service({ storeIf: () => true });
    const sell = () => Promise.reject(new Sold('custom'));
    await expect(idempotency.run('custom', sell)).rejects.toBeInstanceOf(Sold);
    await expect(idempotency.run('custom', sell)).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
    await expect(
      idempotency.run('k', () => Promise.reject(new ConflictException('it is sold'))),
    ).rejects.not.toBeInstanceOf(Sold);
    const again = idempotency.run('k', () => 'again');
    await expect(again).rejects.toBeInstanceOf(ConflictException);
    await expect(again).rejects.toMatchObject({ message: 'it is sold', status: 409, name: 'ConflictException' });
  });

  it('is measured in UTF-8, whatever characters it has', async () => {
    const idempotency = await service({ maxSize: 1_000 });
    const result = { text: `${'x'.repeat(600)}€` };
    await idempotency.run('k', () => result);
    expect(await idempotency.run<unknown>('k', () => 'again')).toEqual(result);
  });

  it('is refused without reading all of it if it is far above maxSize', async () => {
    const idempotency = await service({ maxSize: 1_000 });
    const get = jest.fn(() => 'a name');
    const rows = Array.from({ length: 10_000 }, () => Object.defineProperty({}, 'name', { get, enumerable: true }));
    await idempotency.run('k', () => rows);
    expect(get.mock.calls.length).toBeLessThan(100);
    await expect(idempotency.run('k', () => rows)).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  });

  it.each([
    ['result.5', Object.assign([1], { 5: new User('ann') })],
    ['result.extra', Object.assign([1], { extra: new User('ann') })],
  ])('is examined behind the elements of an array, at %s', async (path, result) => {
    const idempotency = await service();
    await idempotency.run('k', () => result);
    await expect(idempotency.run('k', () => result)).rejects.toMatchObject({ detail: expect.stringContaining(path) });
  });

  it('waits for its turn if many large ones are being written', async () => {
    const records = memoryRecords();
    const complete = records.complete.bind(records);
    let [inFlight, most] = [0, 0];
    records.complete = async (...args) => {
      most = Math.max(most, (inFlight += 1));
      await nextTurn();
      inFlight -= 1;
      return complete(...args);
    };
    const idempotency = await service({ records });
    const runAll = (result: string) =>
      Promise.all(Array.from({ length: 20 }, async (_, id) => (await idempotency.run(`${id}`, () => result)).length));
    expect(await runAll('x'.repeat(900_000))).toEqual(await runAll('again'));
    expect(most).toBe(4);
  });

  it('is written at once if it is small, while the store is busy with large ones', async () => {
    const [records, busy] = [memoryRecords(), new Gate()];
    const complete = records.complete.bind(records);
    records.complete = async (...args) => {
      if (args[0] !== 'small') await busy.pass();
      return complete(...args);
    };
    const idempotency = await service({ records });
    const large = Array.from({ length: 10 }, (_, id) => idempotency.run(`${id}`, () => 'x'.repeat(900_000)));
    await busy.reached.then(nextTurn);
    expect(await idempotency.run('small', () => 1)).toBe(1);
    busy.open();
    await Promise.all(large);
  });

  it('is subject to maxSize if it is an exception', async () => {
    const idempotency = await service({ maxSize: 1_000, storeIf: () => true });
    const refuse = () => Promise.reject(new ConflictException('x'.repeat(2_000)));
    await expect(idempotency.run('k', refuse)).rejects.toBeInstanceOf(ConflictException);
    await expect(idempotency.run('k', refuse)).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  });

  it('does not fail the first call, however deep it is', async () => {
    const idempotency = await service({ storeIf: () => true });
    const deep = JSON.parse(`${'['.repeat(20_000)}${']'.repeat(20_000)}`) as object;
    const refusal = new ConflictException({ deep });
    expect((await idempotency.run('result', () => deep)) === deep).toBe(true);
    expect(
      (await idempotency.run('refusal', () => Promise.reject(refusal)).catch((error: unknown) => error)) === refusal,
    ).toBe(true);
  });

  it('is refused if it is not encrypted, except during a migration', async () => {
    const records = memoryRecords();
    const encryption = { keys: { k1: Buffer.alloc(32, 1) }, current: 'k1' };
    await (await service({ records })).run('k', () => 'plain');
    await expect((await service({ records, encryption })).run('k', () => 'again')).rejects.toMatchObject({
      code: 'IDEMPOTENCY_NOT_REPLAYABLE',
      detail: expect.stringContaining('allowUnencrypted'),
    });
    const migrating = await service({ records, encryption: { ...encryption, allowUnencrypted: true } });
    expect(await migrating.run('k', () => 'again')).toBe('plain');
  });

  it.each([false, true])('is encrypted differently each time, with allowUnencrypted: %s', async (allowUnencrypted) => {
    const encryption = { keys: { k1: Buffer.alloc(32, 1) }, current: 'k1', allowUnencrypted };
    const contents = new Set<unknown>();
    for (const records of [memoryRecords(), memoryRecords()]) {
      const complete = jest.spyOn(records, 'complete');
      await (await service({ records, encryption })).run('k', () => 'secret');
      contents.add(complete.mock.lastCall?.[2]);
    }
    expect(contents.size).toBe(2);
  });

  it('is encrypted if it is an exception', async () => {
    const records = memoryRecords();
    const idempotency = await service({ records, encryption: { keys: { k1: Buffer.alloc(32, 1) }, current: 'k1' } });
    const call = () =>
      idempotency.run('k', { storeIf: () => true }, () => Promise.reject(new ConflictException('secret')));
    await expect(call()).rejects.toThrow('secret');
    await expect(call()).rejects.toThrow('secret');
    await expect((await service({ records })).run('k', () => 'again')).rejects.toMatchObject({
      detail: expect.stringContaining('no encryption key'),
    });
  });

  it.each<[string, (tag: Buffer) => Buffer]>([
    ['changed', (tag) => Buffer.from(tag.map((byte) => byte ^ 1))],
    ['truncated to 12 bytes', (tag) => tag.subarray(0, 12)],
    ['truncated to 4 bytes', (tag) => tag.subarray(0, 4)],
    ['removed', () => Buffer.alloc(0)],
  ])('is refused if its authentication tag was %s', async (_, forge) => {
    const records = memoryRecords();
    const complete = records.complete.bind(records);
    const forged = (tag: string) => forge(Buffer.from(tag, 'base64')).toString('base64');
    records.complete = (key, owner, content, retain) =>
      complete(key, owner, (content as string).replace(/[^.]+$/, forged), retain);
    const idempotency = await service({ records, encryption: { keys: { k1: Buffer.alloc(32, 1) }, current: 'k1' } });
    await idempotency.run('k', () => 'secret');
    await expect(idempotency.run('k', () => 'again')).rejects.toMatchObject({ code: 'IDEMPOTENCY_NOT_REPLAYABLE' });
  });

  it('is replayed by neighbouring deploys of a key rotation', async () => {
    const records = memoryRecords();
    const [k1, k2] = [Buffer.alloc(32, 1), Buffer.alloc(32, 2)];
    const deploy = (keys: Record<string, Buffer>, current: string) =>
      service({ records, encryption: { keys, current } });
    const deploys = [
      await deploy({ k1 }, 'k1'),
      await deploy({ k1, k2 }, 'k1'),
      await deploy({ k1, k2 }, 'k2'),
      await deploy({ k2 }, 'k2'),
    ];
    for (const [index, writer] of deploys.entries()) {
      await writer.run(`k${index}`, () => 'first');
      for (const reader of [deploys[index - 1], deploys[index + 1]])
        expect(await (reader ?? writer).run(`k${index}`, () => 'again')).toBe('first');
    }
  });

  it.each([
    ['has 16 bytes, but must have 32', { keys: { k1: Buffer.alloc(16) }, current: 'k1' }],
    ['there is no such key', { keys: { k1: Buffer.alloc(32) }, current: 'k2' }],
  ])('needs a usable encryption key at start-up: %s', async (message, encryption) => {
    await expect(service({ encryption })).rejects.toThrow(message);
  });

  it('is decrypted with a key whose ID contains dots', async () => {
    const idempotency = await service({
      encryption: { keys: { '2026.01': Buffer.alloc(32, 1) }, current: '2026.01' },
    });
    await idempotency.run('k', () => 'secret');
    expect(await idempotency.run('k', () => 'again')).toBe('secret');
  });
});

describe('a fingerprint', () => {
  it('is refused if its content is hidden, so that a call for 999 does not receive the result of one for 100', async () => {
    class Money {
      readonly #amount: number;
      constructor(amount: number) {
        this.#amount = amount;
      }
      pay() {
        return `paid ${this.#amount}`;
      }
    }
    const idempotency = await service();
    for (const price of [new Money(100), new Money(999)]) {
      await expect(idempotency.run('k', { fingerprint: { price } }, () => price.pay())).rejects.toThrow(
        /^run\(\): the fingerprint contains an instance of Money.* Set the option fingerprint/,
      );
    }
  });

  it('may come from an async function in a decorator, but must not be a promise elsewhere', async () => {
    @Injectable()
    class Payments {
      @Idempotent('pay:<id>', { fingerprint: async (_id: string, amount: number) => amount })
      async pay(id: string, amount: number) {
        return `${id}: ${amount}`;
      }
    }
    const app = await start({ providers: [Payments] });
    const payments = app.get(Payments);
    expect([await payments.pay('1', 5), await payments.pay('1', 5)]).toEqual(['1: 5', '1: 5']);
    await expect(payments.pay('1', 6)).rejects.toMatchObject({ code: 'IDEMPOTENCY_MISMATCH' });
    const promised = app.get(IdempotencyService).run('k', { fingerprint: Promise.resolve(1) }, () => 1);
    await expect(promised).rejects.toThrow(/fingerprint is a promise/);
  });
});

describe('in a request', () => {
  @Injectable()
  class Payments {
    runs = 0;

    @Idempotent('pay:<id>')
    async onCallback(id: string) {
      return `${id}: ${(this.runs += 1)}`;
    }
  }

  @Controller('hooks')
  class Hooks {
    @Inject(Payments) private readonly payments!: Payments;

    /** Responds before the work is done. */
    @Post('early/:id')
    async early(@Param('id') id: string, @Res() response: { send(text: string): void }) {
      response.send('ok');
      await this.payments.onCallback(id);
    }

    @Get(':id')
    async read(@Param('id') id: string) {
      return this.payments.onCallback(id);
    }
  }

  abstract class Documents {
    @Post()
    @Idempotent(header('Idempotency-Key', { scope: 'global' }), { fingerprint: () => 'same' })
    async create() {
      return { by: this.constructor.name };
    }
  }
  @Controller('orders')
  class Orders extends Documents {}
  @Controller('invoices')
  class Invoices extends Documents {}

  /** A storage engine of multer that keeps the content elsewhere, as those for S3 do. */
  const remoteStorage = {
    _handleFile(_request: unknown, { stream }: { stream: Readable }, done: (error: null, file: object) => void) {
      stream.resume().on('end', () => done(null, { path: 's3://bucket/file' }));
    },
    _removeFile: (_request: unknown, _file: unknown, done: (error: null) => void) => done(null),
  };

  @Controller('files')
  class Files {
    @Post()
    @UseInterceptors(FileInterceptor('file'))
    @Idempotent(header('Idempotency-Key', { scope: 'global' }))
    async upload(@UploadedFile() file: { size: number }, @Body() _body: unknown) {
      return { size: file.size };
    }

    @Post('sides')
    @UseInterceptors(FileFieldsInterceptor([{ name: 'front' }, { name: 'back' }]))
    @Idempotent(header('Idempotency-Key', { scope: 'global' }))
    async uploadSides() {}

    @Post('remote')
    @UseInterceptors(FileInterceptor('file', { storage: remoteStorage }))
    @Idempotent(header('Idempotency-Key', { scope: 'global' }))
    async uploadElsewhere() {}
  }

  async function listen() {
    const app = await start({ providers: [Payments], controllers: [Hooks, Orders, Invoices, Files] });
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    const headers = { 'Idempotency-Key': 'k' };
    const post = (path: string, body?: FormData) => fetch(`${url}/${path}`, { method: 'POST', headers, body });
    return { payments: app.get(Payments), url, post };
  }

  it('an idempotent service method does not affect the response', async () => {
    const { payments, url, post } = await listen();
    expect(await payments.onCallback('0')).toBe('0: 1');
    for (const _ of [1, 2]) expect((await post('hooks/early/7')).status).toBe(201);
    const responses = [await fetch(`${url}/hooks/0`), await fetch(`${url}/hooks/7`)];
    expect(responses.map(({ status, headers }) => [status, headers.get('idempotent-replayed')])).toEqual([
      [200, null],
      [200, null],
    ]);
    expect(await Promise.all(responses.map((response) => response.text()))).toEqual(['0: 1', '7: 2']);
  });

  it('controllers that inherit a route have separate keys', async () => {
    const { post } = await listen();
    const responses = [await post('orders'), await post('invoices'), await post('orders')];
    expect(await Promise.all(responses.map((response) => response.json()))).toEqual(
      ['Orders', 'Invoices', 'Orders'].map((by) => ({ by })),
    );
  });

  function formOf(field: string, name: string, text: string): FormData {
    const form = new FormData();
    form.set(field, new Blob([text]), name);
    return form;
  }

  it('a different upload counts as a different request', async () => {
    const { post } = await listen();
    const upload = async (text: string) => (await post('files', formOf('file', 'a.txt', text))).status;
    expect([await upload('one'), await upload('one'), await upload('two')]).toEqual([201, 201, 422]);
  });

  it('the fields beside an upload are compared too', async () => {
    const { post } = await listen();
    const upload = async (account: string) => {
      const form = formOf('file', 'a.txt', 'one');
      form.set('account', account);
      return (await post('files', form)).status;
    };
    expect([await upload('ann'), await upload('ann'), await upload('bob')]).toEqual([201, 201, 422]);
  });

  it('an upload to one of several fields is compared by field, name and content', async () => {
    const { post } = await listen();
    const upload = async (...file: Parameters<typeof formOf>) => (await post('files/sides', formOf(...file))).status;
    expect([await upload('front', 'a.txt', 'one'), await upload('front', 'a.txt', 'one')]).toEqual([201, 201]);
    expect(await upload('back', 'a.txt', 'one')).toBe(422);
    expect(await upload('front', 'b.txt', 'one')).toBe(422);
    expect(await upload('front', 'a.txt', 'two')).toBe(422);
  });

  it('an upload that is neither in memory nor on disk is refused, because it cannot be compared', async () => {
    const { post } = await listen();
    expect((await post('files/remote', formOf('file', 'a.txt', 'one'))).status).toBe(415);
  });
});
