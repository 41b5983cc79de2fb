// The option `instrument`, and the end of the instrumentation. test/integration/instrumentation probes all members.
import { describe, expect, it } from '@jest/globals';
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import pg from 'pg';
import {
  createLockService,
  DistributedLock,
  keepLocks,
  LockService,
  type LockModuleOptions,
} from '../../../lib/index.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';
import { fakeLockService } from '../../../lib/testing/index.js';
import { useCleanUps } from '../../support/clean-ups.js';
import { dummyKysely } from '../../support/fakes/dummy-kysely.js';
import { silent } from '../../support/fakes/silent-logger.js';
import { keysOf, lockModule } from '../../support/nest/application.js';

const cleanUps = useCleanUps();
const { query } = pg.Client.prototype;

@Injectable()
class Accounts {
  @DistributedLock('a')
  async withdraw(...args: unknown[]): Promise<number> {
    return args.length;
  }
}

async function start(options: Partial<LockModuleOptions>, db = dummyKysely(), more: ModuleMetadata['providers'] = []) {
  const providers = [Accounts, { provide: 'db', useValue: db }, ...more];
  const app = await Test.createTestingModule({ imports: [lockModule(options)], providers })
    .setLogger(silent)
    .compile();
  cleanUps.push(() => app.close());
  await app.init();
  const call = async (...args: unknown[]) => {
    await app.get(Accounts).withdraw(...args);
    return (await keysOf(app).free('a')) ? 'released' : 'kept';
  };
  return { app, db, call, inTransaction: () => db.transaction().execute(() => call()) };
}

describe('instrument: false', () => {
  it('follows no transaction, except in keepLocks()', async () => {
    const { inTransaction } = await start({ instrument: false });
    expect(await inTransaction()).toBe('released');
    expect(await keepLocks(inTransaction)).toBe('kept');
    expect(pg.Client.prototype.query).toBe(query);
  });

  it('still refuses a transaction that is an argument', async () => {
    const { db, call } = await start({ instrument: false });
    await expect(db.transaction().execute(call)).rejects.toThrow(
      /an argument is an open transaction.*keepLocks.*allowTestTransaction/,
    );
  });
});

describe('a lock that enables itself under enabled: false', () => {
  const REFUSED = /enabled: true, but LockModule has enabled: false.*instrument: true/;

  @Injectable()
  class Payments {
    @DistributedLock('p', { enabled: true })
    async pay(): Promise<void> {}
  }

  it('is refused at start-up, or in its manual call', async () => {
    await expect(start({ enabled: false }, undefined, [Payments])).rejects.toThrow(REFUSED);
    const locks = (await start({ enabled: false })).app.get(LockService);
    await expect(locks.withLock('a', { enabled: true }, () => 1)).rejects.toThrow(REFUSED);
    expect(await locks.withLock('a', () => 1)).toBe(1);
  });

  it.each([true, false])('runs with instrument: %s', async (instrument) => {
    const { app, db } = await start({ enabled: false, instrument }, undefined, [Payments]);
    const pay = () => app.get(Payments).pay();
    expect(await db.transaction().execute(() => pay().then(() => keysOf(app).free('p')))).toBe(!instrument);
  });

  it('runs without a module, where nothing is installed either way', async () => {
    await using standalone = await createLockService({ store: memoryStore(), enabled: false, logger: false });
    for (const locks of [standalone, fakeLockService({ enabled: false })])
      expect(await locks.withLock('a', { enabled: true }, () => 1)).toBe(1);
  });
});

describe('the wrappers', () => {
  it('stay until the last application has closed, and return with the next', async () => {
    const db = dummyKysely();
    const [first, second] = [await start({}, db), await start({}, db)];
    await first.app.close();
    await first.app.close();
    expect(await second.inTransaction()).toBe('kept');
    await second.app.close();
    expect(pg.Client.prototype.query).toBe(query);
    expect(Object.hasOwn(db, 'transaction')).toBe(false);
    expect(await (await start({}, db)).inTransaction()).toBe('kept');
    expect(pg.Client.prototype.query).not.toBe(query);
  });

  it('are removed if the store cannot be opened', async () => {
    const store = Object.assign(memoryStore(), { open: () => Promise.reject(new Error('wrong password')) });
    await expect(start({ store, startupTimeout: 0 })).rejects.toThrow('wrong password');
    expect(pg.Client.prototype.query).toBe(query);
  });

  it('stay below that of another package, and then only pass calls on', async () => {
    const { app, db } = await start({});
    const ours = db.transaction.bind(db);
    const theirs = (db.transaction = () => ours());
    await app.close();
    expect(db.transaction).toBe(theirs);
    expect(await (await start({ instrument: false }, db)).inTransaction()).toBe('released');
    expect(await (await start({}, db)).inTransaction()).toBe('kept');
  });
});
