import * as handOff from '../suites/hand-off.mjs';
import * as scale from '../suites/scale.mjs';
import { ms, times, us } from '../support/format.mjs';
import { markdownTable } from './markdown.mjs';
import { hotKey, hotKeyLoads, postgresHotKey } from './hot-key.mjs';
import { redis } from './redis.mjs';
import { stores } from './stores.mjs';

/** By the name of their marks in the page: the benchmarks that each needs, and what it shows of them. */
export const sections = {
  machine: { of: [], show: machine },
  stores: { of: ['redis', 'redlock', 'postgres', 'mysql', 'sqlite', 'etcd', 'zookeeper', 'takeover'], show: stores },
  redis: { of: ['redis', 'redis-parallel'], show: redis },
  'hot-key': { of: ['redis-hot-key'], show: hotKey },
  'hot-key-loads': { of: ['redis-hot-key'], show: hotKeyLoads },
  'postgres-hot-key': { of: ['postgres-hot-key'], show: postgresHotKey },
  'hand-off': asPrinted('hand-off', handOff),
  http: { of: ['http'], show: http },
  decorator: { of: ['decorator', 'path'], show: decorator },
  holds: { of: ['holds'], show: holds },
  scale: asPrinted('scale', scale),
};

/** The table that the benchmark prints. */
function asPrinted(name, { HEAD, rowsOf }) {
  return { of: [name], show: ({ results }) => ({ table: markdownTable(HEAD, rowsOf(results[name])) }) };
}

function machine({ machine, quick, busy }) {
  const note =
    quick || busy
      ? `\n\n**${quick ? 'This was a quick run' : 'The machine was busy'}: look at the ratios, not at the times.**`
      : '';
  return { table: `${Object.values(machine).join(' · ')}${note}` };
}

const HANDLERS = {
  without: 'no LockModule',
  plain: 'no lock',
  bare: 'bare pair, Redis',
  intercepted: 'bare pair and an empty interceptor',
  memory: 'memory',
  redis: 'Redis',
  write: 'writes a row, no lock',
  lockedWrite: 'writes a row, Redis',
};

function http({ results }) {
  const cases = Object.entries(results.http.results).flatMap(([platform, handlers]) =>
    Object.entries(handlers).map(([name, result]) => ({ platform, name, result, share: 1 / result.ratio.median })),
  );
  const bars = cases.map(({ platform, name, share }) => ({
    name: `${platform}, ${HANDLERS[name]}`,
    value: share,
    label: times(share),
    kind: ['memory', 'redis', 'lockedWrite'].includes(name) ? 'ours' : 'base',
  }));
  const rows = cases.map(({ platform, name, result: { requestsPerSecond, latencyMs }, share }) => [
    `${platform}, ${HANDLERS[name]}`,
    times(share),
    Math.round(requestsPerSecond.median),
    ms(latencyMs.p50),
    ms(latencyMs.p99),
  ]);
  return {
    charts: { http: { title: 'Requests a second, to the same handler without a lock (more is better)', bars } },
    table: markdownTable(['', 'of no lock', 'requests/s', 'p50', 'p99'], rows),
  };
}

function decorator({ results: { decorator, path } }) {
  const { microseconds } = decorator;
  const rows = [
    ['a call of the method itself', us(microseconds.undecorated)],
    ['… with `@DistributedLock`, memory store', us(microseconds.decorated)],
    ['… in `locks.withLock(key, …)`, memory store', us(microseconds.withLock)],
  ];
  const made = Object.entries(path.paths).map(([name, { promises, timers, bytes }]) => [
    name,
    promises.toFixed(0),
    timers.toFixed(0),
    `${(bytes / 1000).toFixed(0)} kB`,
  ]);
  const paths = markdownTable(['one decorated call makes', 'promises', 'timers', 'heap'], made);
  return { table: `${markdownTable(['', 'takes'], rows)}\n\n${paths}` };
}

function holds({ results }) {
  const rows = Object.entries(results.holds.results).map(([name, { bytes, inOneBatch, delay, lost }]) => [
    name,
    `${Math.round(bytes)} B`,
    Math.round(inOneBatch),
    ms(delay.p99),
    lost,
  ]);
  return {
    table: markdownTable(
      ['store', 'heap for each lock', 'renewed in one batch', 'event loop late by (p99)', 'lost'],
      rows,
    ),
  };
}
