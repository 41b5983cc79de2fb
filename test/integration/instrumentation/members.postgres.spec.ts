// Compares the members of other packages in a process with the modules and in one without, and with the manual.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { WorkerProcess } from '../../support/workers/worker-process.js';
import type { Commands, Config } from './members.worker.js';

jest.setTimeout(120_000);

const OFF = { instrument: false, drainOnSigterm: false };
const OF_NEST = [
  'ApplicationConfig getGlobalInterceptors',
  'LazyModuleLoader load',
  'ScheduleExplorer lookupSchedulers',
];

let server: PostgresServer;
let without: Awaited<ReturnType<Commands['probe']>>;

async function probe(modules: Omit<Config, 'address'>) {
  const address = { host: '127.0.0.1', port: server.port, user: 'postgres', password: '', database: 'postgres' };
  const source = 'test/integration/instrumentation/members.worker.ts';
  const worker = await WorkerProcess.launch<Commands>(source, {
    address: { ...address, schema: 'public' },
    ...modules,
  });
  return worker.remote.probe().finally(() => worker.kill());
}

/** Leaves out the package's own providers, which the other process lacks. */
async function changes(modules: Omit<Config, 'address'>) {
  const members = await probe(modules);
  const ownerOf = (name: string) => name.split(' ')[0];
  const changed = (phase: 'running' | 'closed') => {
    const owners = new Set(Object.keys(without[phase]).map(ownerOf));
    const names = new Set([...Object.keys(members[phase]), ...Object.keys(without[phase])]);
    return [...names]
      .filter((name) => owners.has(ownerOf(name)) && members[phase][name] !== without[phase][name])
      .sort();
  };
  return { running: changed('running'), closed: changed('closed') };
}

function isListed(change: string, howToTurnOff = ''): boolean {
  const [owner, member] = change.split(' ') as [string, string];
  const page = readFileSync('docs/reference/instrumentation.md', 'utf8');
  const rows = page.slice(page.indexOf('## The changes'), page.indexOf('## Turning')).split('\n');
  return rows.some((row) => {
    const [, where = '', what = '', , off = ''] = row.split('|');
    const names = what.match(/(?<=`)[^`\s()]+/g) ?? [];
    return where.includes(owner) && names.includes(member as never) && off.includes(howToTurnOff);
  });
}

beforeAll(async () => {
  server = await PostgresServer.start();
  without = await probe({});
}, 120_000);
afterAll(() => server?.stop());

it('the manual lists each member that the modules change, and the close restores all but those of Nest', async () => {
  const { running, closed } = await changes({ locks: {}, records: {} });
  const sample = ['pg query', 'mysql2 addCommand', 'mongodb isPinned', 'Prisma $transaction', 'process SIGTERM'];
  expect(running).toEqual(expect.arrayContaining([...sample, 'EventBus next', 'controllers @EventPattern']));
  expect(running.filter((change) => !isListed(change))).toEqual([]);
  expect(closed).toEqual(OF_NEST);
});

it('the two options turn off all but the changes to Nest', async () => {
  expect((await changes({ locks: OFF, records: OFF })).running).toEqual(OF_NEST);
});

it('enabled: false turns the instrumentation off', async () => {
  const { running } = await changes({ locks: { enabled: false } });
  expect(running.filter((change) => !isListed(change, 'drainOnSigterm'))).toEqual(OF_NEST);
});

it('one module is enough to turn the instrumentation on', async () => {
  expect((await changes({ locks: OFF, records: {} })).running).toContain('pg query');
});
