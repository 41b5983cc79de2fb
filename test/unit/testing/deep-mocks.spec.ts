import { createMock } from '@golevelup/ts-jest';
import { describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { createRequire } from 'node:module';
import { of, ReplaySubject, type Observable } from 'rxjs';
import { Idempotent } from '../../../lib/idempotency/index.js';
import { DistributedLock, OnOneInstance, WithoutOverlapping } from '../../../lib/index.js';
import { fakeLockService, testLocks, withTestLocks } from '../../../lib/testing/index.js';

Logger.overrideLogger(false);

/** The bundle for browsers has an `Observable` class of its own. */
const otherRxjs = createRequire(import.meta.url)('../../../node_modules/rxjs/dist/bundles/rxjs.umd.js') as {
  of(value: number): Observable<number>;
};

/** Returns an object whose decorated method `save()` resolves to `result`. */
function returning(result: unknown, decorator: MethodDecorator, locks = fakeLockService()) {
  class Orders {
    @decorator
    async save(): Promise<unknown> {
      return result;
    }
  }
  return withTestLocks(new Orders(), locks);
}

describe.each([
  ['the result of a mocked method', () => createMock<{ save(): unknown }>().save()],
  ['a mocked entity', () => createMock<{ id: number }>({ id: 7 })],
])('%s is an ordinary result', (_, create) => {
  it.each([
    ['@DistributedLock', DistributedLock('order')],
    ['@OnOneInstance', OnOneInstance('job')],
    ['@WithoutOverlapping', WithoutOverlapping('job')],
    ['@Idempotent', Idempotent('order')],
  ])('of %s', async (_, decorator) => {
    const mock = create();
    expect((await returning(mock, decorator).save()) === mock).toBe(true);
  });
});

it('a deep mock from onContended is emitted as a value', async () => {
  const mock = createMock<object>();
  class Feed {
    @DistributedLock('feed', { wait: 0, returns: 'observable', onContended: () => mock })
    read(): Observable<unknown> {
      return of('read');
    }
  }
  const locks = testLocks();
  locks.contend('feed');
  const feed = withTestLocks(new Feed(), fakeLockService(locks.options));
  expect(await new Promise((resolve) => feed.read().subscribe((value) => resolve(value === mock)))).toBe(true);
});

function completedSubject(): Observable<number> {
  const subject = new ReplaySubject<number>();
  subject.next(7);
  subject.complete();
  return subject;
}

describe.each([
  ['an Observable of another copy of RxJS', () => otherRxjs.of(7)],
  ['an instance of a subclass', completedSubject],
  ['an Observable behind a Proxy', () => new Proxy(of(7), {})],
])('%s is a stream', (_, create) => {
  it('for a lock and for a job', async () => {
    for (const decorator of [DistributedLock('order'), OnOneInstance('job')])
      await expect(returning(create(), decorator).save()).rejects.toThrow(/the method return(s|ed) a stream/);
  });

  it('for @Idempotent', async () => {
    expect(await returning(create(), Idempotent('order')).save()).toBe(7);
  });
});
