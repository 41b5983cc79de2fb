import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import Database from 'better-sqlite3';
import { execFile, spawnSync } from 'node:child_process';
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '../../../support/time.js';
import { HOUR } from '../sql/sql-fixture.js';
import { Fleet, type Member, type Turn } from './sqlite-fleet.js';

/** A ticket lasts ten poll intervals, so a waiter keeps its position through a stall. */
const LASTING_TICKETS = { pollInterval: 1_000 };

let folder: string;
let filename: string;
let counter: string;
let fleet: Fleet;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'lock-sqlite-'));
  filename = join(folder, 'locks.db');
  counter = join(folder, 'counter');
  writeFileSync(counter, '0');
  fleet = new Fleet();
});

afterEach(async () => {
  await fleet.end();
  rmSync(folder, { recursive: true, force: true });
});

// Needs Linux and CAP_SYS_ADMIN, which root lacks in most containers.
const canUnshare = spawnSync('unshare', ['--time', '--mount', 'true']).status === 0;

/** Creates a Node wrapper that simulates a container by running `unshare` with these arguments. */
function contained(unshare: string): string {
  const script = join(folder, 'contained-node');
  writeFileSync(script, `#!/bin/sh\nexec unshare ${unshare} "${process.execPath}" "$@"\n`);
  chmodSync(script, 0o755);
  return script;
}

function expectOneAfterTheOther(turns: readonly Turn[]): void {
  const inOrder = [...turns].sort((one, other) => one.acquired - other.acquired);
  for (const [index, turn] of inOrder.entries()) {
    const before = inOrder[index - 1];
    if (before === undefined) continue;
    expect(turn.acquired).toBeGreaterThanOrEqual(before.released);
    expect(turn.fence).toBeGreaterThan(before.fence);
  }
  expect(readFileSync(counter, 'utf8')).toBe(String(turns.length));
}

/** Waits until the key has the given number of waiters. */
async function queued(by: Member, key: string, waiters: number): Promise<void> {
  await until(async () => (await by.inspect(key))?.waiters === waiters);
}

describe('processes that share an SQLite file', () => {
  it('never overlap, lose no update, and get strictly increasing fences', async () => {
    const members = await fleet.startAll(3, { filename });
    const race = { key: 'stock', counter, times: 30, hold: 1, pause: 0 };
    const turns = await Promise.all(members.map((member) => member.race(race)));
    expectOneAfterTheOther(turns.flat());
  }, 60_000);

  it('are served in arrival order', async () => {
    const members = await fleet.startAll(5, { filename, ...LASTING_TICKETS });
    const [holder, ...others] = members as [Member, ...Member[]];
    await holder.acquire('k');
    const granted: number[] = [];
    const turns = [];
    let onRefused!: () => void;
    const refused = new Promise<void>((resolve) => (onRefused = resolve));
    for (const [number, member] of others.entries()) {
      turns.push(
        member.acquire('k').then(async () => {
          granted.push(number);
          await refused;
          await member.release('k');
        }),
      );
      await queued(holder, 'k', number + 1);
    }
    await holder.release('k');
    expect(await holder.acquire('k', { wait: false })).toMatchObject({ acquired: false });
    onRefused();
    await holder.acquire('k');
    expect(granted).toEqual([0, 1, 2, 3]);
    await Promise.all(turns);
  }, 60_000);

  it('take over from a killed holder when its lease expires', async () => {
    const [holder, waiter] = (await fleet.startAll(2, { filename })) as [Member, Member];
    const first = await holder.acquire('k', { ttl: 500 });
    const waiting = waiter.acquire('k');
    await holder.kill();
    const next = await waiting;
    expect(next.at).toBeGreaterThanOrEqual(first.validUntil);
    expect(next.fence).toBeGreaterThan(first.fence);
  }, 60_000);

  it('skip a waiter that was killed', async () => {
    const [holder, killed, waiter] = (await fleet.startAll(3, { filename })) as [Member, Member, Member];
    await holder.acquire('k');
    killed.acquire('k').catch(() => undefined);
    await queued(holder, 'k', 1);
    const waiting = waiter.acquire('k');
    await queued(holder, 'k', 2);
    await killed.kill();
    await holder.release('k');
    expect(await waiting).toMatchObject({ acquired: true });
  }, 60_000);

  it('are not delayed by a waiter that gave up', async () => {
    const [holder, waiter] = (await fleet.startAll(2, { filename })) as [Member, Member];
    // Its ticket would outlast the test.
    const leaver = await fleet.start({ filename, pollInterval: HOUR });
    await holder.acquire('k');
    const left = leaver.acquire('k').catch(() => 'left');
    await queued(holder, 'k', 1);
    const waiting = waiter.acquire('k');
    await queued(holder, 'k', 2);
    await leaver.stopWaiting('k');
    expect(await left).toBe('left');
    await holder.release('k');
    expect(await waiting).toMatchObject({ acquired: true });
  }, 60_000);

  it('take the key from a stopped holder, which cannot release or renew its successor', async () => {
    const [holder, waiter] = (await fleet.startAll(2, { filename })) as [Member, Member];
    const first = await holder.acquire('k', { ttl: 1_000 });
    holder.pause();
    const next = await waiter.acquire('k');
    expect(next.at).toBeGreaterThanOrEqual(first.validUntil);
    holder.resume();
    expect(await holder.renew('k', 1_000)).toBe('lost');
    expect(await holder.release('k')).toBe(false);
    expect(await waiter.inspect('k')).toMatchObject({ fence: next.fence, label: `worker:${waiter.pid}` });
    expect(await waiter.release('k')).toBe(true);
  }, 60_000);

  it('lose no update when one of them is repeatedly killed during its work', async () => {
    const [survivor] = (await fleet.startAll(1, { filename })) as [Member];
    const race = { counter, times: 10_000, hold: 0, pause: 0 };
    for (let round = 0; round < 4; round += 1) {
      const victim = await fleet.start({ filename });
      writeFileSync(counter, '0');
      victim.race({ ...race, key: `victim:${round}` }).catch(() => undefined);
      await until(() => Number(readFileSync(counter, 'utf8')) > 10);
      await victim.kill();
      const granted = await survivor.acquire('k', { wait: false });
      expect(granted).toMatchObject({ acquired: true });
      expect(await survivor.release('k')).toBe(true);
    }
  }, 60_000);

  it('stay alive while they wait, with nothing else in the event loop', async () => {
    const script = join(folder, 'alone.mjs');
    writeFileSync(
      script,
      `import { sqliteStore } from '${process.cwd()}/lib/stores/sql/sqlite/index.ts';
      const store = sqliteStore({ filename: '${filename}' });
      await store.open();
      const { signal } = new AbortController();
      const request = { key: 'k', label: 'l', mode: { kind: 'exclusive', limit: 1 }, ttl: 500, wait: true, signal, onStatus: () => undefined };
      await store.acquire({ ...request, owner: 'first' });
      await store.acquire({ ...request, owner: 'second' });
      console.log('acquired');`,
    );
    const env = { ...process.env, NODE_OPTIONS: '' };
    const { stdout } = await promisify(execFile)(process.execPath, ['--import', 'tsx', script], { env });
    expect(stdout).toBe('acquired\n');
  }, 60_000);

  it('get an error when the folder is not writable', async () => {
    chmodSync(folder, 0o555);
    // Permissions do not apply to root.
    const uid = process.getuid!() === 0 ? 65_534 : undefined;
    await expect(fleet.start({ filename }, { uid })).rejects.toThrow(/LockStoreError.*must both be writable/);
    chmodSync(folder, 0o755);
  }, 60_000);
});

describe('node:sqlite', () => {
  it('gives the same guarantees', async () => {
    const members = await Promise.all([1, 2, 3].map(() => fleet.start({ filename, driver: 'node:sqlite' })));
    const race = { key: 'stock', counter, times: 30, hold: 1, pause: 0 };
    expectOneAfterTheOther((await Promise.all(members.map((member) => member.race(race)))).flat());
  }, 240_000);

  it('shares a file with better-sqlite3 in another process', async () => {
    const [builtIn, better, third] = await Promise.all([
      fleet.start({ filename, driver: 'node:sqlite' }),
      fleet.start({ filename, driver: 'better-sqlite3' }),
      fleet.start({ filename, driver: 'better-sqlite3' }),
    ]);
    const key = 'Schlüssel 😀 \0 '.padEnd(10_000, 'x');
    await builtIn.acquire(key);
    expect(await better.acquire(key, { wait: false })).toMatchObject({
      acquired: false,
      holder: `worker:${builtIn.pid}`,
    });
    await builtIn.release(key);
    await better.acquire(key);
    expect(await builtIn.inspect(key)).toMatchObject({ label: `worker:${better.pid}` });
    expect(await builtIn.acquire(key, { wait: false })).toMatchObject({ acquired: false });
    const race = { key: 'stock', counter, times: 40, hold: 1, pause: 0 };
    expectOneAfterTheOther((await Promise.all([builtIn, better, third].map((member) => member.race(race)))).flat());
  }, 240_000);

  it('has its busy and not-a-database errors recognized', async () => {
    const broken = join(folder, 'broken.db');
    writeFileSync(broken, 'no database'.repeat(1_000));
    await expect(fleet.start({ filename: broken, driver: 'node:sqlite' })).rejects.toThrow(
      /LockStoreError.*is not an SQLite database/,
    );
    const member = await fleet.start({ filename, driver: 'node:sqlite', commandTimeout: 100 });
    const other = new Database(filename);
    other.exec('BEGIN IMMEDIATE');
    await expect(member.acquire('k')).rejects.toThrow(/LockStoreError.*another connection/);
    other.close();
    expect(await member.acquire('k')).toMatchObject({ acquired: true });
  }, 240_000);
});

if (canUnshare) {
  describe('containers of one host that share an SQLite file', () => {
    it('share one clock, regardless of time namespaces and wall clock changes', async () => {
      const outside = await fleet.start({ filename });
      await outside.acquire('k');
      // As if the wall clock had been set an hour forward since the file was first opened.
      const file = new Database(filename);
      file.exec('UPDATE distributed_lock_clock SET started_at = started_at - 3600000');
      file.exec('UPDATE distributed_lock SET acquired_at = acquired_at - 3600000, expires_at = expires_at - 3600000');
      file.close();
      const execPath = contained('--time --monotonic 100000 --fork --kill-child');
      const [other, inside] = [await fleet.start({ filename }), await fleet.start({ filename }, { execPath })];
      for (const member of [other, inside]) {
        expect(await member.acquire('k', { wait: false })).toMatchObject({ acquired: false });
      }
    }, 60_000);

    it('do not free the locks of others when each has its own boot id', async () => {
      const outside = await fleet.start({ filename });
      await outside.acquire('k');
      const made = join(folder, 'boot_id');
      writeFileSync(made, '00000000-0000-4000-8000-000000000000');
      const mount = `mount --bind ${made} /proc/sys/kernel/random/boot_id && exec "$0" "$@"`;
      const inside = await fleet.start({ filename }, { execPath: contained(`--mount sh -c '${mount}'`) });
      expect(await inside.acquire('k', { wait: false })).toMatchObject({ acquired: false });
      expect(await outside.renew('k', 30_000)).toBe('renewed');
    }, 60_000);
  });
}
