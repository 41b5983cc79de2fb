// A client often chooses a key, or a list of them. Neither may cost more than the request itself.
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, jest } from '@jest/globals';
import { Body, Controller, Post, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import * as fc from 'fast-check';
import { inspect } from 'node:util';
import { encodeHandle } from '../../../lib/core/engine/holding/transfer.js';
import { header, IdempotencyModule, IdempotencyService, Idempotent } from '../../../lib/idempotency/index.js';
import {
  DistributedLock,
  LeaderElection,
  lockKey,
  LockKeyError,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from '../../../lib/index.js';
import { lockStoreOf } from '../../../lib/integrations/nestjs-locks/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { sqliteSchema } from '../../../lib/stores/sql/sqlite/index.js';
import { testLocks } from '../../../lib/testing/index.js';
import { lockInTransaction, onceInTransaction } from '../../../lib/transaction/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { failureOf } from '../../support/failure.js';
import { ErrorLog, lockModule } from '../../support/nest/application.js';
import { http1Platforms, listen } from '../../support/nest/platforms.js';
import { collectGarbage } from '../../support/garbage.js';
import { slowAfterFirst } from '../../support/slow.js';

const MAX_LENGTH = 2_048;
const MAX_KEYS = 1_000;
const cleanUps = useCleanUps();

const work = jest.fn();
const keyOf = (length: number): string => 'k'.repeat(length);
const keysOf = (count: number): string[] => Array.from({ length: count }, (_, index) => `k${index}`);

class Service {
  name = 'name';

  @DistributedLock('<0>')
  async template(_key: string): Promise<void> {}

  @DistributedLock(['other', '<0>'])
  async templates(_key: string): Promise<void> {}

  @DistributedLock('order:<0>:<1>')
  async joined(_first: string, _second: string): Promise<void> {}

  @DistributedLock((keys: string | string[]) => keys)
  async function(_keys: string | string[]): Promise<void> {}

  @Idempotent('<0>', { name: 'template' })
  async idempotentTemplate(_key: string): Promise<void> {}

  @Idempotent((key: string) => key, { name: 'function' })
  async idempotentFunction(_key: string): Promise<void> {}

  @Idempotent(() => 'key', { name: 'k<this.name>' })
  async idempotentName(): Promise<void> {}

  @WithoutOverlapping('k<this.name>')
  async job(): Promise<void> {}
}

async function compile(metadata: ModuleMetadata, log = new ErrorLog()) {
  work.mockClear();
  const imports = [lockModule(), IdempotencyModule.forRoot({ scope: () => 'user', records: memoryRecords() })];
  return Test.createTestingModule({ imports, ...metadata })
    .setLogger(log)
    .compile();
}

async function start() {
  const app = await compile({ providers: [Service] });
  cleanUps.push(() => app.close());
  await app.init();
  const service = app.get(Service);
  return {
    service,
    /** Returns the service with a `name` that makes `'k<this.name>'` equal to `key`. */
    named: (key: string) => Object.assign(service, { name: key.slice(1) }),
    locks: app.get(LockService),
    idempotency: app.get(IdempotencyService),
  };
}

type Application = Awaited<ReturnType<typeof start>>;

/** Defines a method with a decorator. */
function define(decorator: unknown): void {
  class Defined {
    async run(): Promise<void> {}
  }
  const { prototype } = Defined;
  (decorator as MethodDecorator)(prototype, 'run', Object.getOwnPropertyDescriptor(prototype, 'run')!);
}

function openTransaction() {
  const database = new DatabaseSync(':memory:');
  cleanUps.push(() => database.close());
  for (const statement of [...sqliteSchema({ feature: 'once' }), 'BEGIN']) database.exec(statement);
  return database;
}

/** A handle from a module with locking disabled, which needs no secrets. */
const handleOf = (keys: string[]): string => encodeHandle({ store: 'default', keys, secrets: [] });

const ENTRY_POINTS = Object.entries<(key: string, app: Application) => unknown>({
  'withLock()': (key, { locks }) => locks.withLock(key, work),
  'withLock() with a list': (key, { locks }) => locks.withLock(['other', key], work),
  'acquire()': async (key, { locks }) => (await locks.acquire(key)).release(),
  'tryAcquire()': async (key, { locks }) => (await locks.tryAcquire(key))?.release(),
  'campaign()': (key, { locks }) => locks.campaign(key, work),
  'runJob()': (key, { locks }) => locks.runJob(key, { tick: new Date(), withoutOverlapping: true }, work),
  'inspect()': (key, { locks }) => locks.inspect(key),
  'forceRelease()': (key, { locks }) => locks.forceRelease(key),
  lockKey: (key) => lockKey`k${key.slice(1)}`,
  'a template': (key, { service }) => service.template(key),
  'a list of templates': (key, { service }) => service.templates(key),
  'a key function': (key, { service }) => service.function(key),
  'a literal key, when its class is defined': (key) => define(DistributedLock(key)),
  '@LeaderElection()': (key) => LeaderElection(key),
  '@OnOneInstance()': (key) => define(OnOneInstance(key)),
  "a job's key with a property": (key, { named }) => named(key).job(),
  'IdempotencyService.run()': (key, { idempotency }) => idempotency.run(key, work),
  'a template of @Idempotent()': (key, { service }) => service.idempotentTemplate(key),
  'a key function of @Idempotent()': (key, { service }) => service.idempotentFunction(key),
  'the name of an operation': (key, { named }) => named(key).idempotentName(),
  'onceInTransaction()': (key) => onceInTransaction(openTransaction(), key, work),
  'the adapter for @nestjs/locks': (key) => {
    const store = lockStoreOf(memoryStore());
    cleanUps.push(() => store.close());
    return store.acquire(key, 'owner', 1_000);
  },
  'contend()': (key) => testLocks().contend(key).release(),
});

/** With a valid key, these need a detached lock or a database server. */
const OTHER_ENTRY_POINTS = Object.entries<(key: string, app: Application) => unknown>({
  'resume()': (key, { locks }) => locks.resume(handleOf([key])),
  'lockInTransaction()': (key) => lockInTransaction(openTransaction(), key),
});

describe('the length of a key', () => {
  it.each(ENTRY_POINTS)('can be 2,048 in %s', async (_, use) => {
    await use(keyOf(MAX_LENGTH), await start());
  });

  it.each([...ENTRY_POINTS, ...OTHER_ENTRY_POINTS])('cannot be greater in %s', async (_, use) => {
    const app = await start();
    for (const length of [MAX_LENGTH + 1, 1_000_000]) {
      const error = await failureOf((async () => use(keyOf(length), app))());
      expect(error).toBeInstanceOf(LockKeyError);
      expect(error.message).toMatch(/'k{40}…' has (2049|999999|1000000) characters.* at most 2048 .* hash/);
      expect(inspect(error)).not.toContain(keyOf(41));
    }
    expect(work).not.toHaveBeenCalled();
  });

  it('is that of the whole key after escaping, in a template and in lockKey alike', async () => {
    const { service } = await start();
    const unit = fc.constantFrom('a', 'é', '%', ':', '<', '\n');
    const value = fc.tuple(unit, fc.integer({ min: 1, max: 1_100 })).map(([text, count]) => text.repeat(count));
    const escapedLength = (text: string): number => text.length * (/^[aé]/.test(text) ? 1 : 3);
    await fc.assert(
      fc.property(value, value, async (first, second) => {
        const length = 'order::'.length + escapedLength(first) + escapedLength(second);
        const uses = [() => service.joined(first, second), async () => lockKey`order:${first}:${second}`];
        for (const use of uses) {
          if (length <= MAX_LENGTH) await use();
          else await expect(use()).rejects.toThrow(`has ${length} characters`);
        }
      }),
    );
  });

  it('is checked before a value is escaped', () => {
    expect(() => lockKey`order:${'%'.repeat(10_000)}`).toThrow(/value 1 '%{40}…' has 10000 characters/);
  });

  it('is checked first, so that no other error quotes the key', () => {
    for (const end of ['<id>', '\ud800'])
      expect(() => LeaderElection(keyOf(10_000) + end)).toThrow(/'k{40}…' has 1000\d characters/);
  });

  it('is reported with a well-formed start of the key', () => {
    expect(() => LeaderElection(`k${'🔑'.repeat(2_000)}`)).toThrow(/^\P{Surrogate}+$/u);
  });
});

describe('the number of keys in a call', () => {
  const lists = Object.entries<(keys: string[], app: Application) => unknown>({
    'withLock()': (keys, { locks }) => locks.withLock(keys, work),
    'a key function': (keys, { service }) => service.function(keys),
    'a list of templates, when its class is defined': (keys) => define(DistributedLock(keys)),
  });

  it.each(lists)('can be 1,000 in %s', async (_, use) => {
    await use(keysOf(MAX_KEYS), await start());
  });

  it.each([...lists, ['resume()', (keys, { locks }) => locks.resume(handleOf(keys))]] satisfies typeof lists)(
    'cannot be greater in %s',
    async (_, use) => {
      const app = await start();
      const error = await failureOf((async () => use(keysOf(MAX_KEYS + 1), app))());
      expect(error).toBeInstanceOf(LockKeyError);
      expect(error.message).toMatch(/has 1001 keys.* at most 1000\. Work in batches\./);
      expect(work).not.toHaveBeenCalled();
    },
  );
});

interface Cart {
  readonly id: string;
  readonly skus: readonly string[];
}

@Controller()
class Shop {
  @Post('template')
  @DistributedLock('order:<cart.id>')
  async template(@Body() cart: Cart): Promise<void> {
    work(cart.skus.length);
  }

  @Post('function')
  @DistributedLock((cart: Cart) => lockKey`order:${cart.id}`)
  async function(@Body() cart: Cart): Promise<void> {
    work(cart.skus.length);
  }

  @Post('idempotent')
  @Idempotent('pay:<cart.id>')
  async idempotent(@Body() cart: Cart): Promise<void> {
    work(cart.skus.length);
  }

  @Post('scope')
  @Idempotent(header('Idempotency-Key', { scope: ({ body }: { body: Cart }) => body.id }))
  async scope(@Body() cart: Cart): Promise<void> {
    work(cart.skus.length);
  }

  @Post('items')
  @DistributedLock((cart: Cart) => cart.skus.map((sku) => lockKey`stock:${sku}`))
  async items(@Body() cart: Cart): Promise<void> {
    work(cart.skus.length);
  }
}

slowAfterFirst(describe, http1Platforms)('a route on %s', (_, { adapter }) => {
  async function serve() {
    const log = new ErrorLog();
    const app = (await compile({ controllers: [Shop] }, log)).createNestApplication(adapter(), {
      logger: log,
    });
    cleanUps.push(() => app.close());
    const url = await listen(app);
    const headers = { 'content-type': 'application/json', 'idempotency-key': 'key', connection: 'close' };
    async function post(path: string, cart: Partial<Cart>) {
      const body = JSON.stringify({ id: '7', skus: ['tea'], ...cart });
      const response = await fetch(`${url}/${path}`, { method: 'POST', headers, body });
      return { status: response.status, text: await response.text() };
    }
    return { post, log };
  }

  it.each<[string, string, Partial<Cart>, string]>([
    ['template', 'a long value', { id: keyOf(50_000) }, '<cart.id>'],
    ['template', 'a value that escaping makes long', { id: '%'.repeat(700) }, 'has 2106 characters'],
    ['function', 'a long value', { id: keyOf(50_000) }, 'value 1'],
    ['function', 'a value that escaping makes long', { id: '%'.repeat(700) }, 'has 2106 characters'],
    ['idempotent', 'a long value', { id: keyOf(50_000) }, '<cart.id>'],
    ['idempotent', 'a value that escaping makes long', { id: '%'.repeat(700) }, 'has 2104 characters'],
    ['scope', 'a long value', { id: keyOf(50_000) }, 'the scope'],
    ['scope', 'a value that escaping makes long', { id: '\0'.repeat(400) }, 'the key'],
    ['items', 'a long list', { skus: keysOf(MAX_KEYS + 1) }, 'has 1001 keys'],
  ])('responds with 400 at /%s to %s, and logs one short line', async (path, _, cart, reason) => {
    const { post, log } = await serve();
    const refusals = [await post(path, cart), await post(path, cart)];
    expect(refusals.map(({ status }) => status)).toEqual([400, 400]);
    expect(JSON.parse(refusals[0]!.text)).toMatchObject({ message: expect.stringContaining('too large') });
    expect(work).not.toHaveBeenCalled();
    expect(log).toMatchObject({ errors: [], warnings: [expect.stringContaining(reason)] });
    expect(log.warnings[0]!.length).toBeLessThan(500);
    expect((await post(path, {})).status).toBe(201);
  });

  slowAfterFirst(it, [['template'], ['idempotent'], ['scope']])(
    'retains no memory of long keys at /%s',
    async (path) => {
      const { post } = await serve();
      async function heapAfter(requests: number): Promise<number> {
        for (const index of keysOf(requests)) await post(path, { id: `${requests}${index}`.padEnd(100_000, '%') });
        collectGarbage();
        return process.memoryUsage().heapUsed;
      }
      // The first round also compiles the code. To keep the keys of the second takes 10 MB or more.
      const warm = await heapAfter(20);
      expect((await heapAfter(100)) - warm).toBeLessThan(5_000_000);
    },
  );
});
