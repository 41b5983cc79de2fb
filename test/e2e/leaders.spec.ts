import { afterEach, describe, expect, it } from '@jest/globals';
import { Injectable, Scope, type Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { once } from 'node:events';
import {
  LeaderElection,
  LockModule,
  LockService,
  type Lock,
  type OnLeadershipAcquired,
  type OnLeadershipLost,
} from '../../lib/index.js';
import { fakeLockService, testLocks } from '../../lib/testing/index.js';
import { silent } from '../support/fakes/silent-logger.js';
import { elapse, Gate, until } from '../support/time.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const apps: TestingModule[] = [];
afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

async function instance(locks: Pick<ReturnType<typeof testLocks>, 'options'>, name: string, ...providers: Type[]) {
  const options = { ...locks.options, instance: name, shutdownTimeout: 5_000 };
  const module = Test.createTestingModule({ imports: [LockModule.forRoot(options)], providers });
  const app = await module.setLogger(silent).compile();
  apps.push(app);
  return app.init();
}

@Injectable()
@LeaderElection('feed', { ttl: '300ms' })
class Feed implements OnLeadershipAcquired, OnLeadershipLost {
  terms: Lock[] = [];
  ended = 0;
  fail = false;

  async onLeadershipAcquired(lock: Lock): Promise<void> {
    this.terms.push(lock);
    if (this.fail) throw new Error('no feed');
    // Works for as long as it leads.
    if (!lock.signal.aborted) await once(lock.signal, 'abort');
  }

  onLeadershipLost(): void {
    this.ended += 1;
  }
}

describe('@LeaderElection', () => {
  it('one instance leads; after a shutdown the next does at once, with a larger token', async () => {
    const locks = testLocks();
    const a = await instance(locks, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    const b = await instance(locks, 'b', Feed);
    await elapse(30);
    expect(b.get(Feed).terms).toEqual([]);
    expect((await b.get(LockService).leader('feed'))?.holder).toBe('a');
    const start = performance.now();
    await a.close();
    await until(() => b.get(Feed).terms.length === 1);
    expect(performance.now() - start).toBeLessThan(10);
    expect(a.get(Feed).ended).toBe(1);
    expect(b.get(Feed).terms[0]!.fencingToken).toBeGreaterThan(a.get(Feed).terms[0]!.fencingToken);
  });

  it('leads for as long as it lives, whatever the module says of locks; without locks every instance leads', async () => {
    const locks = testLocks();
    const short = { options: { ...locks.options, maxHold: '20ms', renew: false } };
    const a = await instance(short, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    await elapse(400);
    expect(a.get(Feed).terms[0]!.held).toBe(true);

    const off = { options: { ...locks.options, enabled: false } };
    const started = [await instance(off, 'b', Feed), await instance(off, 'c', Feed)];
    await until(() => started.every((app) => app.get(Feed).terms.length === 1));
  });

  it('an instance that has lost its lock ends its work and campaigns again', async () => {
    const locks = testLocks();
    const app = await instance(locks, 'a', Feed);
    const feed = app.get(Feed);
    const events: string[] = [];
    app.get(LockService).on('leadershipLost', ({ key, lost }) => void events.push(`${key} ${lost}`));
    await until(() => feed.terms.length === 1);
    locks.lose('feed');
    await until(() => feed.terms.length === 2);
    expect(feed.ended).toBe(1);
    expect(feed.terms[0]!.signal.aborted).toBe(true);
    expect(events).toEqual(['feed true']);
  });

  it('a leader that fails steps down, so that another can lead', async () => {
    const locks = testLocks();
    const a = await instance(locks, 'a', Feed);
    await until(() => a.get(Feed).terms.length === 1);
    a.get(Feed).fail = true;
    const b = await instance(locks, 'b', Feed);
    b.get(Feed).fail = true;
    locks.lose('feed');
    await until(() => b.get(Feed).terms.length > 0 && a.get(Feed).terms.length > 1);
    expect(b.get(Feed).ended).toBeGreaterThan(0);
  });

  it('providers of one election lead together', async () => {
    @Injectable()
    @LeaderElection('feed', { ttl: '300ms' })
    class Other {
      leads = false;
      onLeadershipAcquired(): void {
        this.leads = true;
      }
    }
    const app = await instance(testLocks(), 'a', Feed, Other);
    await until(() => app.get(Other).leads && app.get(Feed).terms.length === 1);
  });

  it('a provider of a factory takes part', async () => {
    const feed = new Feed();
    const providers = [
      { provide: 'feed', useFactory: () => feed },
      { provide: 'value', useValue: feed },
    ];
    await instance(testLocks(), 'a', ...(providers as unknown as Type[]));
    await until(() => feed.terms.length === 1);
  });

  it('what cannot lead is refused at start', async () => {
    const start = (...providers: Type[]) =>
      instance(testLocks(), 'a', ...providers).catch((error: unknown) => String(error));
    @Injectable()
    @LeaderElection('nothing')
    class Nothing {}
    expect(await start(Nothing)).toMatch(/@LeaderElection\("nothing"\) on Nothing: .*neither onLeadershipAcquired/);
    @Injectable({ scope: Scope.TRANSIENT })
    @LeaderElection('transient')
    class Transient extends Feed {}
    expect(await start(Transient)).toMatch(/Only a singleton can lead/);
    @Injectable()
    @LeaderElection('feed', { ttl: '5s' })
    class Differs extends Feed {}
    expect(await start(Feed, Differs)).toMatch(/another ttl or store/);
  });
});

describe('campaign()', () => {
  it('runs the body while it leads, and answers its result; a signal ends the wait', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a'), await instance(locks, 'b')];
    const gate = new Gate();
    const first = a.get(LockService).campaign('x', {}, async () => {
      await gate.pass();
      return 'first';
    });
    await gate.reached;
    const caller = new AbortController();
    const given = b.get(LockService).campaign('x', { signal: caller.signal }, () => 'never');
    await elapse(30);
    caller.abort(new Error('timeout'));
    await expect(given).rejects.toThrow(/timeout/);
    const second = b.get(LockService).campaign('x', {}, () => 'second');
    gate.open();
    expect(await Promise.all([first, second])).toEqual(['first', 'second']);
    await expect(b.get(LockService).campaign('x', { permits: 2 } as never, () => 1)).rejects.toThrow(
      /no option "permits"/,
    );
  });

  it('waits as long as it takes, also where wait is undefined', async () => {
    const locks = fakeLockService({ wait: 10 });
    const lock = await locks.acquire('x');
    const leads = locks.campaign('x', { wait: undefined } as never, () => 'leads');
    await elapse(50);
    await lock.release();
    await expect(leads).resolves.toBe('leads');
  });

  it('a shutdown aborts the signal of a leader at once, and refuses candidates', async () => {
    const locks = testLocks();
    const [a, b] = [await instance(locks, 'a'), await instance(locks, 'b')];
    const leading = a.get(LockService).campaign('x', {}, async ({ signal, held }) => {
      if (!signal.aborted) await once(signal, 'abort');
      return held;
    });
    await elapse(10);
    const waiting = b
      .get(LockService)
      .campaign('x', {}, () => 'never')
      .catch((error: unknown) => String(error));
    const start = performance.now();
    await Promise.all([b.close(), a.close()]);
    expect(performance.now() - start).toBeLessThan(10);
    expect(await leading).toBe(true);
    expect(await waiting).toMatch(/shutting down/);
  });
});
