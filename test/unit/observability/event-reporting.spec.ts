import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import type { Logger } from '@nestjs/common';
import { LockEventHub } from '../../../lib/core/engine/reporting/lock-events.js';
import { escapingLogger } from '../../../lib/core/escaping-logger.js';
import { LockContendedError, LockLostError, type StoreGuarantees } from '../../../lib/index.js';
import { logLockEvents } from '../../../lib/nest/event-reporting.js';
import { memoryStore } from '../../../lib/stores/memory/index.js';

const about = { key: 'order:7', store: 'main', template: 'order:<id>' };
const outage = { ...about, waited: 5, cause: new Error('no route') };

let events: LockEventHub;
let lines: [level: string, line: string][];
let time: number;

beforeEach(() => {
  events = new LockEventHub();
  lines = [];
  time = 0;
  const levels = ['fatal', 'error', 'warn', 'log', 'debug', 'verbose'];
  const logger = Object.fromEntries(levels.map((level) => [level, (line: string) => lines.push([level, line])]));
  logLockEvents(events, escapingLogger(logger as unknown as Logger));
  jest.spyOn(performance, 'now').mockImplementation(() => time);
});

afterEach(() => void jest.restoreAllMocks());

it('logs nothing during normal operation', () => {
  events.emit('acquired', { ...about, waited: 1, handedOff: false });
  events.emit('released', { ...about, held: 1 });
  expect(lines).toEqual([]);
});

it('logs contention at debug level only', () => {
  events.emit('contended', { ...about, waited: 5000.4, holder: 'host:1' });
  events.emit('contended', { ...about, waited: 0, holder: undefined });
  expect(lines).toEqual([
    ['debug', expect.stringMatching(/^"order:7" was not locked within 5000 ms: host:1 holds it.*ignoreTransaction/)],
    ['debug', expect.stringContaining('"order:7" was not locked within 0 ms: another owner holds it')],
  ]);
});

it.each([
  ['holder', 'a transaction of host:1 keeps it until its commit'],
  ['caller', 'host:1 holds it, and keeps it until the commit if it is in a transaction'],
] as const)('warns once of timeouts that involve the transaction of the %s', (transaction, reason) => {
  for (const waited of [5000, 5001]) events.emit('contended', { ...about, waited, holder: 'host:1', transaction });
  expect(lines).toEqual([['warn', expect.stringMatching(new RegExp(`5000 ms: ${reason}.*ignoreTransaction: true`))]]);
});

it('escapes the control characters of a key, in log lines and in errors', () => {
  const key = 'order:7\n[Nest] forged \u001b[2J';
  const lost = new LockLostError(key, 'gone');
  events.emit('contended', { ...about, key, waited: 0, holder: undefined });
  events.emit('unavailable', { ...outage, key });
  events.emit('jobSkipped', { ...about, key, scheduledAt: 0, reason: 'overlap' });
  const contended = new LockContendedError({ key, waited: 0 });
  const texts = [...lines.map(([, line]) => line), lost.message, contended.detail, String(contended.stack)];
  expect(texts).toEqual(
    Array.from({ length: 6 }, () => expect.stringContaining('order:7\\u000a[Nest] forged \\u001b[2J')),
  );
  expect([lost.key, contended.key]).toEqual([key, key]);
});

it.each(['000d', '007f', '0085', '009b', '2028', '2029', '202e', '2066'])('escapes U+%s in a log line', (code) => {
  events.emit('contended', { ...about, key: String.fromCharCode(parseInt(code, 16)), waited: 0, holder: undefined });
  expect(lines).toEqual([['debug', expect.stringContaining(`"\\u${code}"`)]]);
});

it('logs each lost lock as an error, and outages as warnings', () => {
  const error = new Error('The lock on "order:7" is no longer held: gone');
  events.emit('lost', { ...about, held: 12.3, error, atRelease: false });
  const cause = new Error('its session ended');
  events.emit('lost', { ...about, held: 12.3, error: Object.assign(error, { cause }), atRelease: true });
  events.emit('unavailable', outage);
  events.emit('renewalFailed', { ...about, remaining: 900, cause: undefined });
  events.emit('releaseFailed', { ...about, cause: 'odd' });
  expect(lines).toEqual([
    ['error', 'The lock on "order:7" is no longer held: gone (after 12 ms)'],
    ['error', 'The lock on "order:7" is no longer held: gone: its session ended (after 12 ms)'],
    ['warn', '"order:7" was not locked: the store "main" is unavailable: no route'],
    [
      'warn',
      'The store "main" did not confirm the renewal of "order:7"; the lock expires in 900 ms: no response in time',
    ],
    ['warn', `The store "main" did not confirm the release of "order:7", which will be retried: 'odd'`],
  ]);
});

it('logs one line per ten seconds for each kind of outage and store, and counts the suppressed ones', () => {
  for (let call = 0; call < 1000; call += 1) events.emit('unavailable', outage);
  events.emit('unavailable', { ...outage, store: 'jobs' });
  time = 9_999;
  events.emit('unavailable', outage);
  expect(lines).toHaveLength(2);
  time = 10_000;
  events.emit('unavailable', outage);
  events.emit('unavailable', outage);
  expect(lines).toHaveLength(3);
  expect(lines[2]?.[1]).toMatch(/no route \(1000 more suppressed since the last such message\)$/);
});

it('logs the failure of a listener, whatever it throws, and of telemetry', async () => {
  events.on('released', () => {
    throw new Error('full');
  });
  events.on('acquired', (async () => Promise.reject(new Error('late'))) as () => void);
  events.emit('released', { ...about, held: 1 });
  events.emit('acquired', { ...about, waited: 1, handedOff: false });
  events.onError?.(new Error('broken'), 'tracer');
  await new Promise(setImmediate);
  expect(lines.sort()).toEqual([
    ['error', 'A listener of the lock event "acquired" failed: late'],
    ['error', 'A listener of the lock event "released" failed: full'],
    ['error', 'Lock telemetry failed: broken'],
  ]);
});

it('logs the reach and failover behaviour of a store when it opens', () => {
  const { guarantees } = memoryStore();
  const open = (backend: string, description: string | undefined, differ: Partial<StoreGuarantees>) =>
    events.emit('storeOpened', { store: 'main', backend, description, guarantees: { ...guarantees, ...differ } });
  open('postgres', 'db:5432/app', { reach: 'network' });
  open('etcd', 'a:2379, b:2379', { reach: 'network', survivesFailover: true });
  open('sqlite', '/data/locks.db', { reach: 'host' });
  open('memory', undefined, {});
  expect(lines.map(([level, line]) => `${level} ${line}`)).toEqual([
    'log The store "main" is open: postgres, db:5432/app. Its locks may be lost in a failover of the servers.',
    'log The store "main" is open: etcd, a:2379, b:2379. Its locks survive a failover of the servers.',
    'log The store "main" is open: sqlite, /data/locks.db. Its locks are shared by the processes of this host only.',
    expect.stringMatching(/^log The store "main" is open: memory\. Its locks are visible to this thread only\.$/),
  ]);
});

it('logs the recovery of a store once, and only after a logged outage', () => {
  const granted = { ...about, waited: 1, handedOff: false };
  const back = ['log', 'The store "main" is available again.'];
  events.emit('unavailable', outage);
  events.emit('acquired', { ...granted, store: 'jobs' });
  events.emit('acquired', { ...granted, handedOff: true });
  expect(lines).toHaveLength(1);
  events.emit('acquired', granted);
  events.emit('acquired', granted);
  expect(lines.slice(1)).toEqual([back]);
  events.emit('renewalFailed', { ...about, remaining: 900, cause: undefined });
  events.emit('renewed', { ...about, remaining: 1000 });
  expect(lines.slice(3)).toEqual([back]);
});

it('logs a leaked lock by its template, and how to release it', () => {
  events.emit('leaked', { ...about, held: 61_000 });
  events.emit('leaked', { ...about, key: 'order:8', held: 1 });
  expect(lines).toEqual([
    [
      'error',
      expect.stringMatching(
        /^A lock on the template "order:<id>" was garbage-collected without release\(\).*61 s ago.*await using/,
      ),
    ],
  ]);
});

it('logs each template with a leaked lock, without claiming that the lock is renewed', () => {
  events.emit('leaked', { ...about, held: 1 });
  events.emit('leaked', { ...about, template: 'stock:<id>', held: 1 });
  events.emit('leaked', { ...about, template: undefined, held: 1 });
  events.emit('leaked', { ...about, key: 'order:8', template: undefined, held: 1 });
  expect(lines.map(([, line]) => /on (.*) was garbage-collected/.exec(line as string)?.[1])).toEqual([
    'the template "order:<id>"',
    'the template "stock:<id>"',
    '"order:7"',
  ]);
  expect(lines.join()).not.toContain('renewed');
});

it('logs the recovery of each store after each outage', () => {
  const granted = { ...about, waited: 1, handedOff: false };
  for (const hour of [0, 1]) {
    time = hour * 3_600_000;
    events.emit('unavailable', outage);
    events.emit('unavailable', { ...outage, store: 'jobs' });
    events.emit('acquired', granted);
    events.emit('acquired', { ...granted, store: 'jobs' });
  }
  expect(lines.filter(([, line]) => line.endsWith('is available again.'))).toHaveLength(4);
});
