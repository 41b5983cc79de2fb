import { describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { IdempotencyModule } from '../../../lib/idempotency/index.js';
import { LockModule } from '../../../lib/index.js';
import { memoryRecords, memoryStore } from '../../../lib/stores/memory/index.js';
import { redisStore } from '../../../lib/stores/redis/store/index.js';
import { ErrorLog } from '../../support/nest/application.js';

/** Returns the warnings of the start-up. */
async function start(...imports: DynamicModule[]): Promise<unknown[]> {
  const log = new ErrorLog();
  const app = await Test.createTestingModule({ imports }).setLogger(log).compile();
  await app.init();
  await app.close();
  return log.warnings;
}

describe.each([
  ['LockModule', memoryStore, (store: object, more?: object) => LockModule.forRoot({ store: store as never, ...more })],
  [
    'IdempotencyModule',
    memoryRecords,
    (records: object, more?: object) => IdempotencyModule.forRoot({ records: records as never, ...more }),
  ],
])('an application that configures %s twice', (name, create, configure) => {
  const at = (description: string) => Object.assign(create(), { description });

  it('is refused if the stores differ, and closes them', async () => {
    const stores = [at('one'), at('other')];
    const closings = stores.map((store) => jest.spyOn(store, 'close'));
    await expect(start(...stores.map((store) => configure(store)))).rejects.toThrow(
      new RegExp(`^${name}: .*more than once.*\\(memory, one; memory, other\\).*independent: true`),
    );
    for (const close of closings) expect(close).toHaveBeenCalled();
  });

  it('is refused if the stores may differ', async () => {
    await expect(start(configure(create()), configure(create()))).rejects.toThrow('not known to be the same');
  });

  it('starts if the stores are the same', async () => {
    const store = create();
    expect(await start(configure(store), configure(store, { wait: 0 }))).toEqual([]);
    expect(await start(configure(at('one')), configure(at('one')))).toEqual([]);
  });

  it('starts if one is independent, but still compares the others', async () => {
    const independent = () => configure(create(), { independent: true });
    expect(await start(configure(create()), independent())).toEqual([]);
    await expect(start(independent(), configure(create()), configure(create()))).rejects.toThrow('more than once');
  });
});

describe('two LockModules', () => {
  it('may share a store that is not open yet', async () => {
    const options = { store: redisStore({ url: 'redis://localhost' }), lazyConnect: true };
    expect(await start(LockModule.forRoot(options), LockModule.forRoot({ ...options, wait: 0 }))).toEqual([]);
  });

  it('must agree on the default store and on each name, but may have further stores', async () => {
    const [one, other] = [memoryStore(), memoryStore()];
    const first = () => LockModule.forRoot({ stores: { one, other }, defaultStore: 'one' });
    expect(await start(first(), LockModule.forRoot({ store: one }))).toEqual([]);
    await expect(start(first(), LockModule.forRoot({ store: other }))).rejects.toThrow('its store "default"');
    const renamed = LockModule.forRoot({ stores: { default: one, other: memoryStore() } });
    await expect(start(first(), renamed)).rejects.toThrow('its store "other"');
  });
});
