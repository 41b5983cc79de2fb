import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { modeOf, type LockStore } from '../../../lib/core/contract/index.js';
import { ownerToken } from '../../../lib/core/engine/backend/owner-token.js';
import { RecordCodec } from '../../../lib/idempotency/records/record-codec.js';
import { claimKey } from '../../../lib/jobs/claims/claim.js';
import { cursorKey, encodeCursor, runKey, type Cursor } from '../../../lib/jobs/durable/cursor.js';
import { startupTick, tickAt } from '../../../lib/jobs/timetable/tick.js';
import { createLockService } from '../../../lib/lock-standalone.js';
import { sqliteRecords, sqliteStore } from '../../../lib/stores/sql/sqlite/index.js';
import { compiled } from '../../support/compiled.js';
import { SqliteBackend } from '../../support/stores/sqlite-backend.js';
import { until } from '../../support/time.js';

const backend = new SqliteBackend();
const store: LockStore = sqliteStore({ filename: backend.filename });
const url = `sqlite:${backend.filename}`;

beforeAll(() => store.open());
afterAll(async () => {
  await store.close();
  backend.stop();
});

/** Runs the CLI. `input` is the text for stdin, or a function that returns it once the prompt has appeared. */
async function run(args: readonly string[], input: string | (() => Promise<string>) = '') {
  const command = ['--disable-warning=ExperimentalWarning', compiled('lib/cli/main.ts'), ...args];
  const child = spawn(process.execPath, command, { env: { ...process.env, NODE_OPTIONS: '' } });
  if (typeof input === 'string') child.stdin.end(input);
  else child.stdout.once('data', () => void input().then((typed) => child.stdin.end(typed)));
  const [out, err, [status]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
  return { out, err, status: status as number };
}

/** What a command prints after it has found nothing. */
const storeLines = (table: string): string =>
  `The store is: sqlite, ${backend.filename}, table "${table}". Compare that with the application's start-up log.\n` +
  'This command reads only locks. For an idempotency record, use: record KEY.\n';

async function take(key: string, label: string, limit = 1, target = store) {
  const controller = new AbortController();
  const request = { key, owner: ownerToken(), label, mode: modeOf(limit), ttl: 600_000, wait: false };
  const result = await target.acquire({ ...request, signal: controller.signal, onStatus: () => undefined });
  expect(result.acquired).toBe(true);
}

describe('the command line', () => {
  it('lists keys with their holders, inspects one, and releases it after the key was typed', async () => {
    await take('order:1', 'shop-1:100');
    await take('order:2', 'shop-2:200', 3);
    await take('cron', 'shop-3:300');

    const all = await run(['list', 'order:', '--limit', '2', '--url', url]);
    expect(all).toMatchObject({ status: 0, err: '' });
    expect(all.out.split('\n')).toEqual([
      expect.stringMatching(/^KEY +HOLDER +AGE +REMAINING +TOKEN +WAITERS +MODE$/),
      expect.stringMatching(/^order:1 +shop-1:100 +\d+\.\d s +\d+\.\d s +\d+ +0 +exclusive$/),
      expect.stringMatching(/^order:2 +shop-2:200 .* 3 permits$/),
      '',
    ]);
    const { out, err } = await run(['list', '--limit', '1', '--json', '--url', url]);
    expect(JSON.parse(out)).toHaveLength(1);
    expect(err).toContain('More keys are held than the 1 listed.');

    expect((await run(['inspect', 'cron', '--url', url])).out).toContain('shop-3:300');

    const refused = await run(['release', 'cron', '--url', url], 'yes\n');
    expect(refused).toMatchObject({
      status: 1,
      out: expect.stringContaining('shop-3:300. If that process is still working'),
    });
    const silent = await run(['release', 'cron', '--url', url]);
    expect(silent).toMatchObject({ status: 1, out: expect.stringContaining('Nothing was released.') });
    expect(await store.inspect('cron')).toBeDefined();
    expect((await run(['release', 'cron', '--url', url], 'cron\n')).status).toBe(0);
    expect(await store.inspect('cron')).toBeUndefined();
    expect((await run(['release', 'order:2', '--yes', '--url', url])).status).toBe(0);
    expect(await store.inspect('order:2')).toBeUndefined();
  });

  it('keeps claims out of the list of locks, and shows each job once', async () => {
    for (const [index, instance] of ['shop-1', 'shop-3', 'shop-2'].entries())
      await take(claimKey('report:eu', tickAt(Date.UTC(2030, 0, 1) + index * 1_000)), instance);
    await take(claimKey('warm-up', startupTick(0)), 'shop-1');
    expect((await run(['list', '--url', url])).out).not.toContain('report');
    expect(JSON.parse((await run(['jobs', '--json', '--url', url])).out)).toEqual([
      { job: 'report:eu', lastTick: '2030-01-01T00:00:02.000Z', instance: 'shop-2' },
      { job: 'warm-up', lastTick: 'start-up', instance: 'shop-1' },
    ]);
    expect((await run(['jobs', '--url', url])).out).toMatch(/^JOB +LAST TICK +INSTANCE\nreport:eu +2030\S+ +shop-2\n/);
  });

  it('does not release a key whose holder changed after the prompt', async () => {
    await take('late', 'shop-1:100');
    const { status, out } = await run(['release', 'late', '--url', url], async () => {
      await store.forceRelease('late');
      await take('late', 'shop-2:200');
      return 'late\n';
    });
    expect([status, out]).toEqual([1, expect.stringContaining('"late" now has a different holder.')]);
    expect((await store.inspect('late'))?.label).toBe('shop-2:200');
  });

  it('does not release a key that gained a holder after the prompt', async () => {
    await take('joined', 'shop-1:100', 2);
    const { status } = await run(['release', 'joined', '--url', url], async () => {
      await take('joined', 'shop-2:200', 2);
      return 'joined\n';
    });
    expect([status, (await store.inspect('joined'))?.holders?.length]).toEqual([1, 2]);
  });

  it('shows every holder of a key, and the token that a holder sees', async () => {
    await take('pool:1', 'shop-1:100', 2);
    await take('pool:1', 'shop-2:200', 2);
    await take('pool:2', 'shop-3:300');
    const { out } = await run(['list', 'pool:', '--url', url]);
    expect(out).toMatch(/pool:1 +shop-1:100.*\npool:1 +shop-2:200/);
    const { fence } = (await store.inspect('pool:2'))!;
    expect(out).toContain(` ${fence! << 10n} `);
    expect((await run(['release', 'pool:1', '--url', url])).out).toContain('All 2 holders lose the lock.');
  });

  it.each([
    [['inspect', 'nobody'], 1, '"nobody" is free.'],
    [['release', 'nobody'], 1, '"nobody" is free.'],
    [['list'], 0, 'No key is held.'],
    [['jobs'], 0, 'No tick is claimed. A claim expires after maxDelay + maxClockSkew.'],
  ])('names the namespace when %j finds nothing', async (args, status, result) => {
    const empty = sqliteStore({ filename: backend.filename, table: 'empty' });
    await empty.open().finally(() => empty.close());
    expect(await run([...args, '--url', url, '--options', '{"table":"empty"}'])).toMatchObject({
      status,
      out: `${result}\n${storeLines('empty')}`,
    });
  });

  describe('with a pattern', () => {
    const ID = '8e03978e-40d5-43e8-bc93-6894a57f9324';
    const KEYS = ['glob:*', 'glob:1', `glob:${ID}`];
    const listed = async (prefix: string) =>
      (JSON.parse((await run(['list', prefix, '--json', '--url', url])).out) as { key: string }[]).map(
        ({ key }) => key,
      );

    beforeAll(() => Promise.all(KEYS.map((key) => take(key, 'shop-1'))));

    it.each(['glob:*', 'glob:%', 'glob:.*', '{lock::glob:*'])('lists %s like its prefix', async (prefix) => {
      expect(await listed(prefix)).toEqual(KEYS);
    });

    it('lists every key for *, and finds an ID in upper case by its start', async () => {
      expect(await listed('*')).toEqual(await listed(''));
      expect(await listed('glob:8E03978E-4*')).toEqual([`glob:${ID}`]);
    });

    it.each([
      [['list', '*:1'], 'list takes no pattern other than a * at the end'],
      [['list', '^glob:'], 'list takes no pattern'],
      [['inspect', 'glob:%'], 'inspect takes no pattern'],
      [['release', 'glob*', '--yes'], 'release takes no pattern'],
      [['release', '{lock::glob:1}', '--yes'], 'but "glob:1" is held. release takes a key without'],
    ])('refuses %j, and releases nothing', async (args, message) => {
      expect(await run([...args, '--url', url])).toMatchObject({ status: 2, err: expect.stringContaining(message) });
      for (const key of KEYS) expect(await store.inspect(key)).toBeDefined();
    });

    it('releases a key that contains *, and one whose ID is typed in upper case', async () => {
      expect((await run(['release', 'glob:*', '--yes', '--url', url])).status).toBe(0);
      const typed = `glob:${ID.toUpperCase()}`;
      expect((await run(['release', typed, '--url', url], `${typed}\n`)).out).toContain(`"glob:${ID}" was released.`);
      expect(await listed('glob:')).toEqual(['glob:1']);
    });
  });

  it('names a table that does not exist, and advises against creating it', async () => {
    const { status, err } = await run(['inspect', 'nobody', '--url', url, '--options', '{"table":"other"}']);
    expect([status, err]).toEqual([2, expect.stringMatching(/"other".*change nothing on the server/)]);
  });

  it('escapes control characters in keys and holders', async () => {
    await take('raw:\u001b[2J\n', 'shop\n1');
    expect((await run(['list', 'raw:', '--url', url])).out).toContain('"raw:\\u001b[2J\\n"  shop\\u000a1');
    expect((await run(['inspect', 'free:\u001b[2J', '--url', url])).out).toBe(
      `"free:\\u001b[2J" is free.\n${storeLines('distributed_lock')}`,
    );
  });

  it('prints no line that a line break in a key has forged', async () => {
    const key = 'a\nFORGED';
    await take(key, 'shop\nFORGED');
    const records = sqliteRecords({ filename: backend.filename, table: 'forged' });
    await records.open().then(() => records.close());
    const inRecords = ['--options', '{"table":"forged"}'];
    const commands = [
      ['inspect'],
      ['release'],
      ['release', '--yes'],
      ['release'],
      ['inspect'],
      ['list'],
      ['record', ...inRecords],
      ['forget', ...inRecords],
      ['pause'],
      ['jobs'],
    ];
    for (const [command, ...flags] of commands) {
      const { out, err } = await run([command!, key, ...flags, '--url', url]);
      expect([command, out + err]).toEqual([command, expect.not.stringMatching(/^FORGED/m)]);
      expect(out + err).toContain(command === 'list' ? 'No key is held' : 'FORGED');
    }
  });

  it.each(['inspect', 'release'])(
    'refuses to %s a key that is too long, instead of calling it free',
    async (command) => {
      const { status, err } = await run([command, 'k'.repeat(2_049), '--url', url]);
      expect([status, err]).toEqual([2, expect.stringContaining("…' has 2049 characters")]);
    },
  );

  it('makes one attempt to reach the server', async () => {
    let attempts = 0;
    const server = createServer((socket) => {
      attempts += 1;
      socket.destroy();
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const { status, err } = await run(['list', '--url', `postgres://app@${address}/shop`]).finally(() =>
      server.close(),
    );
    expect([status, err, attempts]).toEqual([1, expect.stringContaining(address), 1]);
  });

  it('does not print the password of a URL that it refuses', async () => {
    const { status, err } = await run(['list', '--url', 'consul://app:hunter2@host']);
    expect([status, err]).toEqual([2, expect.not.stringContaining('hunter2')]);
  });

  it.each([
    [[], 'Specify a command.'],
    [['lsit', '--url', url], 'There is no command "lsit".'],
    [['list'], 'Pass --url, or set LOCK_URL.'],
    [['list', '--url', 'sqlite:typo.db'], 'There is no file "typo.db".'],
    [['list', '--url', 'sqlite:///data/typo.db'], 'There is no file "/data/typo.db".'],
    [['list', '--url', 'sqlite:///C:/data/typo.db'], 'There is no file "C:/data/typo.db".'],
    [['inspect', '--url', url], 'Specify the key: inspect KEY.'],
    [['list', '--url', url, '--limit', '0'], '--limit is 0, but must be a positive integer.'],
    [['list', '--url', url, '--options', '{'], '--options must be a JSON object such as \'{"prefix":"shop"}\'.'],
    [['list', '--url', 'consul://host'], '--url must begin with one of: redis:, '],
    [['release', 'a', 'b', '--url', url], 'release takes one argument, but "b" follows "a".'],
    [['release', 'a', '--json', '--url', url], '--json does not apply to release.'],
    [['list', '--url', url, '--url', url], '--url is repeated.'],
    [['list', '--url', url, '--options', '[]'], '--options must be a JSON object'],
    [['list', '--url', url, '--options', '{"filename":"other.db"}'], '"filename", which would replace --url.'],
    [['list', '--ulr', url], '--ulr'],
  ])('explains a usage error: %j', async (args, message) => {
    const { status, err } = await run(args);
    expect(err).toContain(message);
    expect(status).toBe(2);
  });
});

describe('the commands for records', () => {
  const records = sqliteRecords({ filename: backend.filename });
  const REFUND = '<operation>:["refund:*","refund:7"]';
  beforeAll(() => records.open());
  afterAll(() => records.close());

  async function write(key: string, outcome: object, codec = new RecordCodec(undefined)): Promise<void> {
    await records.forget!(key);
    await records.acquire(key, 'owner', 'digest', 600_000);
    await records.complete(key, 'owner', codec.seal(outcome as never, key).text(), 600_000);
  }

  it('show a record, and forget it after its key was typed', async () => {
    await write(REFUND, { kind: 'result', data: { id: 7n, tags: new Set(['a']) }, origin: 'digest' });
    const shown = `Key:        refund:7
Operation:  refund:*
State:      completed
Result:     { id: 7n, tags: Set(1) { 'a' } }
`;
    expect(await run(['record', 'refund:7', '--url', url])).toEqual({ status: 0, err: '', out: shown });
    expect(JSON.parse((await run(['record', 'refund:7', '--json', '--url', url])).out)).toEqual({
      key: 'refund:7',
      operation: 'refund:*',
      state: 'completed',
      outcome: { kind: 'result', result: { id: '7', tags: ['a'] } },
    });

    const forget = (input: string) => run(['forget', 'refund:7', '--url', url], input);
    expect(await forget('yes\n')).toMatchObject({ status: 1, out: expect.stringContaining(shown) });
    expect(await forget('refund:7\n')).toMatchObject({ status: 0, out: expect.stringContaining('was forgotten') });
    expect(await records.inspect!(REFUND)).toBeUndefined();
    expect(await forget('')).toMatchObject({ status: 1, out: expect.stringContaining('table "idempotency_record"') });
    expect(await run(['record', 'refund:7', '--json', '--url', url])).toMatchObject({ status: 1, out: 'null\n' });
  });

  it('keep a record that has changed during the confirmation', async () => {
    await write('changing', { kind: 'result', data: 1 });
    const confirm = () => write('changing', { kind: 'result', data: 2 }).then(() => 'changing\n');
    expect(await run(['forget', 'changing', '--url', url], confirm)).toMatchObject({
      status: 1,
      out: expect.stringContaining('has changed. Nothing was forgotten.'),
    });
    expect(await records.inspect!('changing')).toBeDefined();
  });

  it.each(['record', 'forget'])('refuse a pattern: %s', async (command) => {
    expect(await run([command, 'refund:*', '--url', url])).toMatchObject({
      status: 2,
      err: expect.stringContaining(`${command} takes no pattern`),
    });
  });

  it('keep the record of a running call', async () => {
    await records.acquire('running', 'owner', '', 600_000);
    expect(await run(['forget', 'running', '--url', url])).toMatchObject({
      status: 1,
      out: 'The call for "running" is still running, so its record was kept.\n',
    });
  });

  it('need --operation if several have a record', async () => {
    for (const key of [REFUND, 'refund:7']) await write(key, { kind: 'result', data: 1 });
    const args = ['forget', 'refund:7', '--yes', '--url', url];
    expect(await run(args)).toMatchObject({ status: 2, err: expect.stringContaining("'run()', 'refund:*'") });
    expect((await run([...args, '--operation', 'run()'])).out).toBe(
      'The record of "refund:7" (run()) was forgotten.\n',
    );
    expect(await records.inspect!(REFUND)).toBeDefined();
  });

  it('find the value of a header, and escape its response', async () => {
    const key = String.raw`<operation>:["","[\"POST /orders\",\"user-1\",\"abc\"]"]`;
    await write(key, { kind: 'response', status: 201, headers: {}, body: 'a\nState: running' });
    const { out } = await run(['record', 'abc', '--operation', 'POST /orders', '--scope', 'user-1', '--url', url]);
    expect(out).toContain('Status:     201\nBody:       a\\u000aState: running\n');
  });

  it('say that they cannot decrypt a record', async () => {
    const codec = new RecordCodec({ keys: { k1: Buffer.alloc(32) }, current: 'k1' });
    await write('secret', { kind: 'result', data: 1 }, codec);
    expect(await run(['record', 'secret', '--url', url])).toMatchObject({
      status: 0,
      out: expect.stringContaining('there is no encryption key "k1". This tool cannot decrypt'),
    });
  });

  it('refuse a store that has no records', async () => {
    expect(await run(['record', 'a', '--url', 'etcd://127.0.0.1:1'])).toMatchObject({
      status: 2,
      err: '--url must begin with one of: redis:, postgres:, mysql:, sqlite:, mongodb:\n',
    });
  });
});

describe('jobs, with durable jobs', () => {
  const HOUR = 3_600_000;
  const now = Math.floor(Date.now() / 1_000) * 1_000;
  const iso = (time: number) => new Date(time).toISOString();
  const jobStore = sqliteStore({ filename: backend.filename, table: 'jobs' });
  const jobs = (...args: string[]) => run(['jobs', '--url', url, '--options', '{"table":"jobs"}', ...args]);
  let endRun: (value?: unknown) => void;
  const running = new Promise((resolve) => (endRun = resolve));
  let locks: Awaited<ReturnType<typeof createLockService>>;
  let calls: Promise<unknown>[];

  /** Writes what an instance leaves behind when it exits. */
  const leave = (key: string, cursor: Partial<Cursor>) => {
    const last = { tick: now - 3 * HOUR, attempt: 1, state: 'succeeded', instance: 'shop-0' } as const;
    return take(cursorKey(key), encodeCursor({ ...last, ...cursor }), 1, jobStore);
  };

  beforeAll(async () => {
    locks = await createLockService({ store: jobStore, instance: 'shop-1', logger: false });
    const call = (key: string, tick: number, options: object, body: () => unknown = () => undefined) =>
      locks.runJob(key, { tick: new Date(tick), maxDelay: '10m', ...options }, body).catch(() => undefined);
    const fail = () => Promise.reject(new Error('the bank is down'));
    const [earlier, retries] = [now - 1_000, { retries: 1, retryDelay: 0 }];
    for (const key of ['succeeded', 'failed', 'rolled-back']) await call(key, earlier, retries);
    await call('failed', now, retries, fail);
    await call('rolled-back', now, {});
    await call('plain', now, {});
    const failed = new Promise((resolve) => locks.on('jobFailed', resolve));
    calls = [call('retrying', now, { retries: 1, retryDelay: '1h' }, fail)];
    await failed;
    calls.push(call('running', earlier, retries, () => running));
    await until(async () => (await locks.inspect(runKey('running'))) !== undefined);
    calls.push(call('running', now, retries));
    await until(async () => (await jobStore.inspect(claimKey('running', tickAt(now)))) !== undefined);
    await leave('new', { state: 'new', attempt: 0, instance: '', next: now + HOUR, catchUp: HOUR });
    await leave('crashed', { state: 'running' });
    await leave('missed', { lastSuccess: now - 3 * HOUR, next: now - 2 * HOUR, catchUp: 24 * HOUR });
    await leave('too-old', { lastSuccess: now - 3 * HOUR, next: now - 2 * HOUR, catchUp: HOUR });
  });
  afterAll(async () => {
    endRun();
    await Promise.all([locks.close(), ...calls]);
  });

  it('prints their state, last success and backlog beside the plain jobs', async () => {
    const [last, before, old, missed] = [now, now - 1_000, now - 3 * HOUR, now - 2 * HOUR].map(iso);
    const { out, err, status } = await jobs();
    expect({ err, status }).toEqual({ err: '', status: 0 });
    expect(out.split('\n').map((line) => line.split(/ {2,}/))).toEqual([
      ['JOB', 'LAST TICK', 'INSTANCE', 'STATE', 'LAST SUCCESS', 'BACKLOG'],
      ['crashed', old, 'shop-0', 'interrupted (attempt 1)', '-', 'none'],
      ['failed', last, 'shop-1', 'failed (attempt 2)', before, 'none'],
      ['missed', old, 'shop-0', 'succeeded (attempt 1)', old, `since ${missed}`],
      ['new', '-', '-', 'new', '-', 'none'],
      ['plain', last, 'shop-1'],
      ['retrying', last, 'shop-1', 'retrying (attempt 1)', '-', `since ${last}`],
      ['rolled-back', last, 'shop-1'],
      ['running', before, 'shop-1', 'running (attempt 1)', '-', `since ${last}`],
      ['succeeded', before, 'shop-1', 'succeeded (attempt 1)', before, 'none'],
      ['too-old', old, 'shop-0', 'succeeded (attempt 1)', old, `since ${missed} (older than catchUp)`],
      [''],
    ]);
  });

  it('prints them as JSON', async () => {
    const rows = JSON.parse((await jobs('--json')).out) as { job: string }[];
    const empty = { lastSuccess: null, backlogSince: null, backlogExpired: false, pausedAt: null };
    const [old, missed] = [now - 3 * HOUR, now - 2 * HOUR].map(iso);
    const left = { lastTick: old, instance: 'shop-0', attempt: 1 };
    const behind = { ...left, state: 'succeeded', lastSuccess: old, backlogSince: missed, pausedAt: null };
    expect(rows.filter(({ job }) => ['crashed', 'missed', 'new', 'plain', 'too-old'].includes(job))).toEqual([
      { job: 'crashed', ...left, state: 'interrupted', ...empty },
      { job: 'missed', ...behind, backlogExpired: false },
      { job: 'new', lastTick: null, instance: null, state: 'new', attempt: 0, ...empty },
      { job: 'plain', lastTick: iso(now), instance: 'shop-1' },
      { job: 'too-old', ...behind, backlogExpired: true },
    ]);
  });

  it('lists a failed tick, and reruns it after a pause', async () => {
    const cli = (...args: string[]) => run([...args, '--url', url, '--options', '{"table":"jobs"}']);
    expect((await cli('failures')).out.split('\n').map((line) => line.split(/ {2,}/))).toEqual([
      ['JOB', 'TICK', 'REASON', 'ATTEMPTS', 'INSTANCE', 'RERUN', 'ERROR'],
      ['failed', iso(now), 'failed', '2', 'shop-1', '-', 'the bank is down'],
      [''],
    ]);
    expect(await cli('pause', 'failed')).toMatchObject({ status: 0, out: expect.stringContaining('is paused') });
    expect((await jobs()).out).toMatch(/^failed .* paused, failed \(attempt 2\)/m);
    expect((await cli('rerun', 'failed', '--tick', iso(now).replace('T', ' '))).out).toContain('the job is resumed');
    const rows = async () => JSON.parse((await cli('failures', 'failed', '--json')).out) as { attempts: number }[];
    expect(await rows()).toMatchObject([{ tick: iso(now), attempts: 2, rerun: 'requested' }]);
    await cli('resume', 'failed');
    await until(async () => (await locks.inspectJob('failed')).failedTicks[0]?.attempts === 3);
  });

  it.each([
    [['pause', 'plain'], 'no durable job has the key "plain"'],
    [['rerun', 'succeeded', '--tick', '1000'], 'has no failed tick of 1970-01-01T00:00:01.000Z'],
    [['rerun', 'failed', '--tick', '2030-01-01T03:00'], 'must be a time with its zone'],
    [['rerun', 'failed'], 'Specify the tick'],
  ])('refuses %j', async (args, message) => {
    const result = await run([...args, '--url', url, '--options', '{"table":"jobs"}']);
    expect(result).toMatchObject({ status: 2, err: expect.stringContaining(message) });
  });
});

it('prints no password, wherever an address is passed', async () => {
  const address = 'redis://app:hunter2@host?password=hunter2';
  const placed = ['list', 'jobs', 'inspect', 'record'].map((command) => [command, address, '--url', url]);
  const misplaced = [
    [address],
    ['schema', address],
    ['schema', 'postgres', '--table', address],
    ['schema', 'postgres', '--feature', address],
    ['list', 'a', address],
    ['list', `--url ${address}`],
    ['list', '--url', address],
    ['list', '--url', `sqlite:${address}`],
    ['list', '--url', url, `--limit=${address}`],
    ['list', '--url', url, '--options', address],
    ['list', '--url', url, '--options', JSON.stringify({ table: address })],
    ['record', 'a', '--url', url, '--operation', address, '--scope', address],
  ];
  const results = await Promise.all([...placed, ...misplaced].map((args) => run(args)));
  expect(results.filter(({ out, err }) => (out + err).includes('hunter2'))).toEqual([]);
});
