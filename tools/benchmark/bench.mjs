// Measures what a lock costs. Times depend on the machine: compare ratios.
import { execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, tmpdir, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { cleanUp, onEnd } from '../shared/cleanup.mjs';
import { readOptions } from '../shared/options.mjs';
import { root } from '../shared/root.mjs';
import { SERVERS } from '../shared/servers.mjs';
import { DEFAULT_SUITES, loadSuite, SUITES } from './suites/index.mjs';
import { place, placement } from './support/placement.mjs';
import { withRoundTrip } from './support/round-trip.mjs';

const ROUND_TRIPS = '0,2,20';
const names = Object.keys(SUITES);

const usage = `Usage: npm run bench [-- options]

Options:
  --only <a,b>        runs only these of: ${DEFAULT_SUITES.join(', ')}
                      or of those that do not run by default: ${names.filter((name) => SUITES[name].onRequest).join(', ')}
  --round-trip <a,b>  round trips that a proxy adds, in ms (default: ${ROUND_TRIPS})
  --quick             fewer and shorter rounds: shows whether it works, not how fast
  --json <file>       also writes the results to a file
  --from <file>       reads the results from such a file instead of measuring
  --page              writes all figures and charts of docs/performance.md; needs a complete run
  --help              this text`;

const definitions = {
  only: { type: 'string' },
  'round-trip': { type: 'string', default: ROUND_TRIPS },
  quick: { type: 'boolean', default: false },
  json: { type: 'string' },
  from: { type: 'string' },
  page: { type: 'boolean', default: false },
};
const options = readOptions(usage, definitions, check);

function check({ only, quick, page, 'round-trip': roundTrips }) {
  const unknown = only?.split(',').find((name) => !names.includes(name));
  if (unknown !== undefined) return `There is no benchmark "${unknown}". There are: ${names.join(', ')}.`;
  if (!/^\d+(,\d+)*$/.test(roundTrips))
    return `--round-trip takes whole milliseconds, such as ${ROUND_TRIPS}, not "${roundTrips}".`;
  if (page && (only || quick)) return '--page needs a complete run: leave out --only and --quick.';
  return undefined;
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
  const run = JSON.parse(readFileSync(file, 'utf8'));
  for (const [name, result] of Object.entries(run.results)) {
    const { title, print } = await loadSuite(name);
    console.log(`\n== ${title} (${name})\n\n${print(result)}`);
  }
  return run;
}

async function measure() {
  const wanted = options.only?.split(',') ?? DEFAULT_SUITES;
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
  const { urls, networks } = await startServers(servers, wanted, processors);
  const common = { quick: options.quick, sqliteFile: join(folder, 'locks.sqlite'), ...urls, networks };

  const results = {};
  const problems = [];
  for (const name of wanted) {
    const { title, print, oneCaller = false } = await loadSuite(name);
    console.log(`\n== ${title} (${name})\n`);
    const start = performance.now();
    const { result, error } = await runApart(name, { ...common, processors: oneCaller ? processors : undefined });
    if (error) {
      problems.push(`${name} failed: ${error}`);
      continue;
    }
    results[name] = result;
    problems.push(...(result.problems ?? []));
    console.log(`${print(result)}\n(${secondsSince(start)} s)`);
  }
  return { machine, busy, quick: options.quick, seconds: secondsSince(started), results, problems };
}

const secondsSince = (start) => Math.round((performance.now() - start) / 1000);

/** Installs the servers for which the environment has no URL. */
function installServers(names) {
  const local = names.filter((name) => process.env[SERVERS[name].variable] === undefined);
  const servers = new Set(local.map((name) => (name === 'redlock' ? 'redis' : name)));
  if (servers.size === 0) return;
  execFileSync(process.execPath, [join(root, 'scripts/setup-servers.mjs'), ...servers], { stdio: 'inherit' });
}

/**
 * Starts private servers, unless the environment names others, and a proxy for each round trip. SQL commits are
 * durable, as in production.
 *
 * @returns the direct `urls`, and `networks`: the same URLs for each round trip
 */
async function startServers(servers, suites, processors) {
  // Child processes inherit the placement.
  if (processors) place(process.pid, processors.servers);
  const urls = {};
  for (const name of servers) {
    const { variable, start } = SERVERS[name];
    urls[`${name}Url`] = process.env[variable] ?? (await start({ durable: true }));
  }
  const networks = [];
  if (suites.some((name) => SUITES[name].roundTrips)) {
    for (const roundTrip of options['round-trip'].split(',').map(Number))
      networks.push({ roundTrip, ...(await withRoundTrip(urls, roundTrip)) });
  }
  if (processors) place(process.pid, processors.all);
  return { urls, networks };
}

/** Runs a suite in a process of its own, so that it inherits neither the heap nor the compiled code of another. */
function runApart(name, context) {
  const child = fork(join(root, 'tools/benchmark/support/child.mjs'), {
    execArgv: ['--expose-gc'],
    stdio: ['ignore', 2, 2, 'ipc'],
  });
  onEnd(() => child.kill());
  if (context.processors) place(child.pid, context.processors.client);
  child.send({ file: new URL(`./suites/${name}.mjs`, import.meta.url).href, context });
  const ended = once(child, 'exit').then(([code]) => ({ error: `its process exited with ${code}` }));
  return Promise.race([once(child, 'message').then(([message]) => message), ended]);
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
    packages: ['@nestjs/core', 'ioredis', 'redlock', 'redis-semaphore', 'better-sqlite3', 'pg', 'mysql2', 'etcd3']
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
