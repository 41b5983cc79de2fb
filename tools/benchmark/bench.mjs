// Measures what a lock costs. Times depend on the machine: compare ratios.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, tmpdir, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { cleanUp, onEnd } from '../shared/cleanup.mjs';
import { readOptions } from '../shared/options.mjs';
import { root } from '../shared/root.mjs';
import { SERVERS } from '../shared/stores.mjs';
import { table } from '../shared/table.mjs';
import { DEFAULT_SUITES, loadSuite, SUITES } from './suites/index.mjs';
import { place, placement } from './support/placement.mjs';
import { startNetwork } from './support/round-trip.mjs';
import { request, startWorker } from './support/worker.mjs';

const names = Object.keys(SUITES).filter((name) => name !== 'against');

const usage = `Usage: npm run bench [-- options]

Options:
  --against <commit>  compares the working tree with a commit, on Redis
  --only <a,b>        runs only these of: ${DEFAULT_SUITES.join(', ')}
                      or of those that do not run by default: ${names.filter((name) => SUITES[name].onRequest).join(', ')}
  --round-trip <a,b>  round trips that a proxy adds, in ms, instead of each suite's own
  --quick             few rounds and no warm-up: shows whether it works, not how fast
  --json <file>       also writes the results to a file
  --from <file>       reads the results from such a file instead of measuring
  --page              writes the tables and charts of docs/performance.md; with --only, those of these suites
  --help              this text`;

const definitions = {
  against: { type: 'string' },
  only: { type: 'string' },
  'round-trip': { type: 'string' },
  quick: { type: 'boolean', default: false },
  json: { type: 'string' },
  from: { type: 'string' },
  page: { type: 'boolean', default: false },
};
const options = readOptions(usage, definitions, check);

function check({ against, only, quick, from, page, 'round-trip': roundTrips }) {
  const unknown = only?.split(',').find((name) => !names.includes(name));
  if (unknown !== undefined) return `There is no benchmark "${unknown}". There are: ${names.join(', ')}.`;
  if (roundTrips !== undefined && !/^\d+(,\d+)*$/.test(roundTrips))
    return `--round-trip takes whole milliseconds, such as 1,0,20, not "${roundTrips}".`;
  if (against && (only || roundTrips)) return '--against has its own scenarios: leave out --only and --round-trip.';
  if (from && only) return '--from reads all results in the file: leave out --only.';
  if (page && (against || quick)) return '--page needs publishable figures: leave out --against and --quick.';
  const withoutTable = page ? only?.split(',').find((name) => !DEFAULT_SUITES.includes(name)) : undefined;
  if (withoutTable !== undefined) return `The page has no generated table for "${withoutTable}": leave out --page.`;
  return undefined;
}

function readRun(file) {
  return JSON.parse(readFileSync(file, 'utf8'));
}

async function main() {
  const run = options.from ? await replay(options.from) : await measure();
  console.log(`\nTook ${run.seconds} s.`);
  for (const problem of run.problems) console.error(`PROBLEM ${problem}`);
  if (options.json) writeFileSync(options.json, `${JSON.stringify(run, null, 2)}\n`);
  if (options.page) {
    const { writePage } = await import('./page/index.mjs');
    await writePage(run, join(root, 'docs'));
  }
  return run.problems.length === 0 ? 0 : 1;
}

async function replay(file) {
  const run = readRun(file);
  for (const [name, result] of Object.entries(run.results)) {
    const { title, print } = await loadSuite(name);
    console.log(`\n== ${title} (${name})\n\n${print(result, table)}`);
  }
  return run;
}

async function measure() {
  const wanted = options.against ? ['against'] : (options.only?.split(',') ?? DEFAULT_SUITES);
  const servers = [...new Set(wanted.flatMap((name) => SUITES[name].servers))];
  installServers(servers);

  const started = performance.now();
  const machine = describeMachine();
  const busy = loadavg()[0] > availableParallelism() / 2;
  const processors = placement();
  console.log(Object.values(machine).join(' · '));
  if (busy) console.log('The machine is busy: do not publish these figures.');
  if (!processors) console.log('Servers and callers share CPUs here, so the ratios of single calls vary widely.');

  const folder = mkdtempSync(join(tmpdir(), 'lock-bench-'));
  onEnd(() => rmSync(folder, { recursive: true, force: true }));
  const { urls, networks } = await startServers(servers, new Set(wanted.flatMap(roundTripsOf)), processors);
  const proxies = [...networks.values()].filter(({ roundTrip }) => roundTrip > 0);
  for (const { roundTrip, measured } of proxies) {
    machine[`proxy ${roundTrip}`] = `${measured.toFixed(2)} ms measured for the round trip of ${roundTrip} ms`;
    console.log(machine[`proxy ${roundTrip}`]);
  }
  const sqliteFile = join(folder, 'locks.sqlite');
  const common = { quick: options.quick, commit: options.against, processors, folder, sqliteFile, ...urls };

  const results = {};
  const problems = [];
  for (const name of wanted) {
    const { title, print } = await loadSuite(name);
    console.log(`\n== ${title} (${name})\n`);
    const start = performance.now();
    const context = { ...common, networks: roundTripsOf(name).map((roundTrip) => networks.get(roundTrip)) };
    try {
      const result = await runApart(name, context);
      results[name] = result;
      problems.push(...(result.problems ?? []));
      console.log(`${print(result, table)}\n(${secondsSince(start)} s)`);
    } catch (error) {
      problems.push(`${name} failed: ${error.message}`);
    }
  }
  return { machine, busy, quick: options.quick, seconds: secondsSince(started), results, problems };
}

const secondsSince = (start) => Math.round((performance.now() - start) / 1000);

function roundTripsOf(suite) {
  const { roundTrips } = SUITES[suite];
  if (roundTrips === undefined) return [];
  return options['round-trip']?.split(',').map(Number) ?? roundTrips;
}

/** Installs the servers for which the environment has no URL. */
function installServers(names) {
  const local = names.filter((name) => process.env[SERVERS[name].variable] === undefined);
  const servers = new Set(local.map((name) => (name === 'redlock' ? 'redis' : name)));
  if (servers.size === 0) return;
  execFileSync(process.execPath, [join(root, 'tools/servers/install.mjs'), ...servers], { stdio: 'inherit' });
}

/**
 * Starts private servers, unless the environment names others, and a proxy for each round trip. SQL commits are
 * durable, as in production.
 *
 * @returns the direct `urls`, and `networks`: the same URLs for each round trip
 */
async function startServers(servers, roundTrips, processors) {
  // Child processes inherit the placement.
  if (processors) place(process.pid, processors.servers);
  const urls = {};
  for (const name of servers) {
    const { variable, start } = SERVERS[name];
    urls[`${name}Url`] = process.env[variable] ?? (await start({ durable: true }));
  }
  const networks = new Map();
  for (const roundTrip of roundTrips) networks.set(roundTrip, await startNetwork(urls, roundTrip));
  if (processors) place(process.pid, processors.all);
  return { urls, networks };
}

/** Runs a suite in a process of its own, so that it inherits neither the heap nor the compiled code of another. */
function runApart(name, context) {
  const worker = startWorker(new URL('support/suite.worker.mjs', import.meta.url));
  onEnd(() => worker.kill());
  return request(worker, 'run', { name, context }).finally(() => worker.kill());
}

function describeMachine() {
  const installed = (name) =>
    JSON.parse(readFileSync(join(root, 'node_modules', name, 'package.json'), 'utf8')).version;
  const processors = cpus();
  return {
    processor: `${processors.length} × ${processors[0]?.model.trim() ?? 'unknown processor'}`,
    memory: `${Math.round(totalmem() / 2 ** 30)} GB`,
    system: `${type()} ${release()}`,
    node: `Node ${process.version}`,
    packages: [
      '@nestjs/core',
      'ioredis',
      'redis-semaphore',
      '@verrou/core',
      'redlock',
      'murlock',
      '@node-idempotency/nestjs',
      '@node-idempotency/core',
      'pg',
      'mysql2',
      'mongodb',
      'etcd3',
    ]
      .map((name) => `${name} ${installed(name)}`)
      .join(', '),
  };
}

try {
  process.exitCode = await main();
} catch (error) {
  console.error(`The benchmark failed: ${error.detail ?? error.message}`);
  process.exitCode = 1;
} finally {
  await cleanUp();
}
