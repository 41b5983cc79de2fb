import { describe, expect, it } from '@jest/globals';
import type { AcquireRequest, LockStore, QueueStatus } from '../../../../lib/core/contract/index.js';
import { until } from '../../../support/time.js';
import { HOUR, untilQueued } from '../sql/sql-fixture.js';
import { count, hold, opened, request, stranger, useSqliteFile } from './sqlite-fixture.js';

/** A ticket lasts ten poll intervals, so a waiter keeps its position through a stall. */
const LASTING_TICKETS = { pollInterval: 1_000 };

useSqliteFile();

describe('waiting in an SQLite file', () => {
  const waitFor = (store: LockStore, key: string, more: Partial<AcquireRequest> = {}) =>
    hold(store, key, { wait: true, ...more });

  /** Releases a key after the waiter's first poll, and expects the waiter to acquire it. */
  async function expectHandOff(holder: LockStore, waiter: LockStore): Promise<void> {
    const held = await hold(holder, 'k');
    let refusals = 0;
    const waiting = waitFor(waiter, 'k', { onStatus: () => (refusals += 1) });
    await until(() => refusals > 1);
    await held.release();
    expect(await waiting).toMatchObject({ key: 'k' });
  }

  it('notices a release without polling', async () => {
    await expectHandOff(await opened(), await opened({ pollInterval: HOUR }));
  });

  it('notices a release by polling when there is no write-ahead log', async () => {
    await expectHandOff(await opened({ journalMode: 'keep' }), await opened({ journalMode: 'keep' }));
    expect(stranger().pragma('journal_mode', { simple: true })).toBe('delete');
  });

  it('gets the key when the lease of a silent holder expires, without waiting for a poll', async () => {
    const store = await opened({ pollInterval: HOUR });
    const start = performance.now();
    await hold(store, 'k', { ttl: 200 });
    await waitFor(store, 'k');
    expect(performance.now() - start).toBeGreaterThanOrEqual(199);
  });

  it('waits behind the ticket of a dead process until it expires', async () => {
    const store = await opened();
    stranger().exec(
      `INSERT INTO distributed_lock_waiter (ticket, key, owner, expires_at) VALUES (-1, 'k', 'dead', ${Date.now() + HOUR})`,
    );
    let refusals = 0;
    const waiting = waitFor(store, 'k', { onStatus: () => (refusals += 1) });
    await until(() => refusals > 2);
    stranger().exec(`UPDATE distributed_lock_waiter SET expires_at = expires_at - ${HOUR} WHERE owner = 'dead'`);
    expect(await waiting).toMatchObject({ key: 'k' });
  });

  it('renews its ticket while it waits', async () => {
    const store = await opened();
    const held = await hold(store, 'k');
    const waiting = waitFor(store, 'k');
    await untilQueued(store, 'k');
    const expiry = stranger().prepare<[], number>('SELECT expires_at FROM distributed_lock_waiter').pluck();
    const first = expiry.get()!;
    await until(() => expiry.get()! > first);
    await held.release();
    expect(await waiting).toMatchObject({ key: 'k' });
  });

  it('keeps its position when it retries, and abandon() removes both the ticket and the lock', async () => {
    const store = await opened(LASTING_TICKETS);
    const held = await hold(store, 'k');
    const first = request('k', { wait: true });
    void store.acquire(first).catch(() => undefined);
    await untilQueued(store, 'k');
    const second = waitFor(store, 'k');
    const again = store.acquire(first);
    await untilQueued(store, 'k', 2);
    expect(count('distributed_lock_waiter')).toBe(2);
    await held.release();
    expect(await again).toMatchObject({ acquired: true });
    await store.abandon('k', first.owner);
    await store.abandon('k', first.owner);
    expect(await second).toMatchObject({ key: 'k' });
  });

  it('ends when the store is closed, which is final and leaves its leases in the file', async () => {
    const store = await opened();
    await hold(store, 'k');
    const waiting = store.acquire(request('k', { wait: true }));
    await untilQueued(store, 'k');
    await store.close();
    await expect(waiting).rejects.toMatchObject({ code: 'LOCK_STORE', retryable: false });
    await expect(store.acquire(request('k'))).rejects.toThrow(/closed/);
    await expect(store.open()).rejects.toThrow(/closed/);
    expect(await (await opened()).inspect('k')).toMatchObject({ label: 'spec' });
  });

  it('reports the holder to the engine', async () => {
    const store = await opened();
    await hold(store, 'k', { label: 'host:7' });
    const controller = new AbortController();
    const heard: QueueStatus[] = [];
    const wait = { wait: true, signal: controller.signal, onStatus: (status: QueueStatus) => heard.push(status) };
    const waiting = store.acquire(request('k', wait)).catch(() => undefined);
    await until(() => heard.length > 1);
    controller.abort();
    await waiting;
    expect(heard.at(-1)).toMatchObject({ kind: 'contended', holder: { label: 'host:7' } });
  });
});
