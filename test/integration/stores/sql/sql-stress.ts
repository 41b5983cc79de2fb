import { expect } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { modeOf, type LockStore, type RecordStore } from '../../../../lib/core/contract/index.js';
import { within } from '../../../../lib/core/deadline.js';
import { ownerToken } from '../../../../lib/core/engine/backend/owner-token.js';
import { detailOf } from '../../../../lib/core/errors/index.js';
import { succeeds } from '../../../../lib/testing/conformance/assertions.js';
import { useCleanUps } from '../../../support/clean-ups.js';
import { failureOf } from '../../../support/failure.js';
import { take } from '../../../support/stores/requests.js';
import type { TcpProxy } from '../../../../tools/servers/tcp-proxy.js';
import type { TestServer } from '../../../../tools/servers/test-server.js';
import { TestEngine } from '../../../support/test-engine.js';
import { elapse, until } from '../../../support/time.js';
import { HOUR } from './sql-fixture.js';

/** A short timeout, so that a store without a limit would open dozens of sessions within {@link LOAD_MS}. */
export const STRESSED = { commandTimeout: 150, maxConnections: 2 } as const;
const LOAD_MS = 2_500;
const ARRIVAL_INTERVAL_MS = 25;

export const ends = useCleanUps();

/** One call of an application. */
export type Call = (key: string) => Promise<unknown>;

export async function engineOn(store: LockStore): Promise<TestEngine> {
  const engine = new TestEngine(store);
  ends.push(() => engine.close());
  // The start-up may miss a short timeout on a busy machine.
  await until(() => succeeds(store.open()));
  return engine;
}

export async function lockCalls(store: LockStore): Promise<Call> {
  const engine = await engineOn(store);
  return async (key) => (await engine.acquire(key, { wait: 500 })).release();
}

export async function recordCalls(records: RecordStore): Promise<Call> {
  ends.push(() => records.close());
  await until(() => succeeds(records.open()));
  return (key) => records.acquire(key, ownerToken(), 'fingerprint', 10_000);
}

/**
 * Starts calls at a fixed rate while the server is blocked. Expects that the sessions on the server stay within
 * `limit`, that none is left waiting when the callers have gone, and that calls succeed when the block ends.
 */
export async function expectNoHarm({
  call,
  key = ownerToken,
  unblock,
  sessions,
  limit,
}: {
  readonly call: Call;
  readonly key?: () => string;
  readonly unblock: () => Promise<unknown>;
  readonly sessions: () => Promise<{ readonly all: number; readonly waiting: number }>;
  readonly limit: number;
}): Promise<void> {
  const calls: Promise<unknown>[] = [];
  const arrivals = setInterval(() => calls.push(call(key()).catch(() => undefined)), ARRIVAL_INTERVAL_MS);
  const counts: number[] = [];
  let wasBlocked = false;
  try {
    const end = performance.now() + LOAD_MS;
    while (performance.now() < end || !wasBlocked) {
      await elapse(20);
      const { all, waiting } = await sessions();
      counts.push(all);
      wasBlocked ||= waiting > 0;
    }
  } finally {
    clearInterval(arrivals);
  }
  await Promise.all(calls);

  // An idle session whose connection has just closed stays visible until its process has exited.
  const lasting = counts.slice(2).map((_, index) => Math.min(...counts.slice(index, index + 3)));
  expect(Math.max(...lasting)).toBeLessThanOrEqual(limit);
  await until(async () => (await sessions()).waiting === 0);
  await unblock();
  await until(() => succeeds(call(key())));
}

/**
 * Locks the rows of more held keys than the store has connections, and keeps renewing and requesting them. Expects that
 * they leave connections to other keys.
 */
export async function expectBlockedRowsApart(
  store: LockStore,
  lockRows: () => Promise<unknown>,
  waiting: () => Promise<number>,
): Promise<void> {
  await engineOn(store);
  const options = { ttl: HOUR, mode: modeOf(5) };
  const permits = await Promise.all(Array.from({ length: 8 }, () => take(store, ownerToken(), options)));
  await lockRows();
  const renewAll = () => Promise.allSettled(permits.map((hold) => store.renew!([{ hold, ttl: HOUR }])));
  await renewAll();
  await until(async () => (await waiting()) === 0);

  const again = renewAll();
  await until(async () => (await waiting()) > 0);
  await take(store, 'unrelated');

  expect(await waiting()).toBeLessThanOrEqual(1);
  await store.close();
  await again;
}

/** Expects that a shutdown with a backlog of clean-up for a locked table ends, and leaves no session behind. */
export async function expectCleanShutdown(
  store: LockStore,
  lockTable: () => Promise<unknown>,
  waiting: () => Promise<number>,
): Promise<void> {
  const engine = await engineOn(store);
  await lockTable();
  await Promise.allSettled(Array.from({ length: 40 }, () => engine.acquire(ownerToken(), { wait: 5_000 })));

  // The final clean-up alone would take a timeout for each call.
  await within(engine.close(), 15_000, 'the shutdown');

  await until(async () => (await waiting()) === 0);
}

/** Expects that a store with an idle connection closes while the server does not reply. */
export async function expectShutdownDuringStall(store: LockStore, proxy: TcpProxy): Promise<void> {
  const engine = await engineOn(store);
  await (await engine.acquire(ownerToken(), { wait: 20_000 })).release();
  proxy.blackHole();

  try {
    await within(engine.close(), 20_000, 'the shutdown');
  } finally {
    proxy.cut();
  }
}

/** Expects that a renewal waits for the next attempt to connect when the driver's own, short timeout has ended one. */
export async function expectRenewalAfterDriverTimeout(store: LockStore, proxy: TcpProxy): Promise<void> {
  await engineOn(store);
  const hold = await take(store, ownerToken());
  proxy.cut({ refuse: false });
  proxy.blackHole();
  // The first calls may get a connection whose end the store has not noticed yet.
  await until(async () => /timeout expired|ETIMEDOUT/.test(detailOf(await failureOf(store.inspect('key')))));
  const { accepted } = proxy;

  const renewal = store.renew?.([{ hold, ttl: 60_000 }]).catch(detailOf);
  await Promise.race([renewal, until(() => proxy.accepted > accepted + 1)]);
  proxy.heal();

  expect(await renewal).toEqual(['renewed']);
}

/** Expects that a process exits by itself after it has closed its store, while the server is paused. */
export async function expectExitDuringStall(server: TestServer, connection: string, table: string): Promise<void> {
  const args = ['--import', 'tsx', 'test/integration/process/stalled.process.ts', connection, table];
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(child, 'exit');
  ends.push(() => child.kill('SIGKILL'));
  await Promise.race([once(child.stdout, 'data'), exited]);
  ends.push(() => server.resume());
  await server.pause();

  child.stdin.end();

  expect(await within(exited, 20_000, 'the exit')).toEqual([0, null]);
}

/** Starts one of each of `calls` every 50 ms for `duration` ms, and returns a promise of their errors. */
export async function underLoad(calls: readonly Call[], duration: number): Promise<{ errors: Promise<unknown[]> }> {
  const outcomes: Promise<unknown>[] = [];
  const arrivals = setInterval(() => {
    for (const call of calls) outcomes.push(call(ownerToken()).then(() => undefined, detailOf));
  }, 50);
  await elapse(duration);
  clearInterval(arrivals);
  return { errors: Promise.all(outcomes) };
}

/** Resolves when each of `calls` has succeeded. */
export async function untilRecovered(calls: readonly Call[]): Promise<void> {
  await Promise.all(calls.map((call) => until(() => succeeds(call(ownerToken())))));
}
