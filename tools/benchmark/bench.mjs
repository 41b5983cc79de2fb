// What a lock costs, alone and beside others. Figures are of the machine they were taken on: compare ratios.
import { execFileSync, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, loadavg, release, tmpdir, totalmem, type } from 'node:os';
import { join } from 'node:path';
import { benchmarks, serversOf } from './suites/index.mjs';
import { printChanges } from './support/compare.mjs';
import { cleanUp, onEnd } from '../shared/cleanup.mjs';
import { readOptions } from '../shared/options.mjs';
import { place, placement } from './support/placement.mjs';
import { root } from '../shared/root.mjs';
import { SERVERS } from '../shared/servers.mjs';

const usage = `Usage: npm run bench [-- options]

Options:
  --only <a,b>    only these of: ${benchmarks.join(', ')}
  --quick         fewer and shorter rounds: to see whether it works, not how fast
  --json <file>   writes all figures to a file as well
  --page <file>   measures nothing: writes docs/performance.md and its charts from such a file
  --compare <a.json> <b.json>
                  measures nothing: tells what is slower in the second file, beyond the noise
  --help          this text`;

const definitions = {
  only: { type: 'string' },
  quick: { type: 'boolean', default: false },
  json: { type: 'string' },
  compare: { type: 'string' },
  page: { type: 'string' },
};
const options = readOptions(usage, definitions, check, 'others');

function check({ only, compare, others }) {
  if (others.length !== (compare === undefined ? 0 : 1)) return '--compare takes two files; nothing else takes words.';
  const unknown = only?.split(',').filter((name) => !benchmarks.includes(name)) ?? [];
  if (unknown.length === 0) return undefined;
  return `There is no benchmark "${unknown[0]}". There are: ${benchmarks.join(', ')}.`;
}

const readRun = (file) => JSON.parse(readFileSync(file, 'utf8'));

async function main() {
  if (options.compare) return printChanges(readRun(options.compare), readRun(options.others[0]));
  if (options.page) return writePage(options.page);
  const wanted = benchmarks.filter((name) => options.only?.split(',').includes(name) ?? true);
  installServers(wanted.flatMap((name) => serversOf[name] ?? []));

  const started = performance.now();
  const folder = mkdtempSync(join(tmpdir(), 'lock-bench-'));
  onEnd(() => rmSync(folder, { recursive: true, force: true }));
  const places = placement();

  const machine = describeMachine();
  const busy = loadavg()[0] > availableParallelism() / 2;
  if (busy) console.log('The machine is busy: ratios will do, but take figures for others when it is quiet.');
  console.log(Object.values(machine).join(' · '));
  if (!places)
    console.log(
      'The servers and their callers share processors here: where one call is measured, ratios depend on luck.',
    );
  const results = {};
  for (const name of wanted) {
    const { title, print, oneCaller = false } = await import(`./suites/${name}.mjs`);
    const processors = oneCaller ? places : undefined;
    const context = { quick: options.quick, processors, sqliteFile: join(folder, 'locks.sqlite') };
    for (const server of serversOf[name] ?? []) context[`${server}Url`] = await urlOf(server, oneCaller, processors);
    console.log(`\n== ${title} (${name})\n`);
    results[name] = await runApart(name, context, processors);
    console.log(print(results[name]));
  }
  const seconds = Math.round((performance.now() - started) / 1000);
  const problems = Object.values(results).flatMap(({ problems = [] }) => problems);
  console.log(`\nTook ${seconds} s.`);
  for (const problem of problems) console.error(`PROBLEM ${problem}`);
  if (options.json)
    writeFileSync(
      options.json,
      `${JSON.stringify({ machine, busy, quick: options.quick, seconds, results, problems }, null, 2)}\n`,
    );
  return problems.length === 0 ? 0 : 1;
}

/** Installs the servers for which the environment has no URL. */
function installServers(names) {
  const local = names.filter((name) => process.env[SERVERS[name].variable] === undefined);
  const servers = new Set(local.map((name) => (name === 'redlock' ? 'redis' : name)));
  if (servers.size === 0) return;
  execFileSync(process.execPath, [join(root, 'scripts/setup-servers.mjs'), ...servers], { stdio: 'inherit' });
}

async function writePage(file) {
  const { performancePage } = await import('./page/index.mjs');
  await performancePage(readRun(file), join(root, 'docs'));
  return 0;
}

const urls = new Map();

/**
 * The server that the environment names, or a private one: for the cost of a single call one that flushes each commit to the disk, as
 * in production, on processors of its own; where many callers race, one that does not.
 */
async function urlOf(name, oneCaller, processors) {
  const { variable, start } = SERVERS[name];
  const given = process.env[variable];
  if (given !== undefined) return given;
  const key = `${name} ${oneCaller}`;
  if (!urls.has(key)) {
    // Servers run where the process runs that starts them.
    if (processors) place(process.pid, processors.servers);
    urls.set(key, await start({ durable: oneCaller }));
    if (processors) place(process.pid, processors.all);
  }
  return urls.get(key);
}

/** Each benchmark has a process to itself, so that none finds the heap and the compiled code of another. */
async function runApart(name, context, processors) {
  const child = fork(join(root, 'tools/benchmark/support/child.mjs'), {
    execArgv: ['--expose-gc'],
    stdio: ['ignore', 2, 2, 'ipc'],
  });
  onEnd(() => child.kill());
  if (processors) place(child.pid, processors.client);
  child.send({ file: new URL(`./suites/${name}.mjs`, import.meta.url).href, context });
  const ended = once(child, 'exit').then(([code]) => ({ error: `it ended with ${code}` }));
  const { result, error } = await Promise.race([once(child, 'message').then(([message]) => message), ended]);
  if (error) throw new Error(`${name}: ${error}`);
  return result;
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
  console.error(`The benchmark failed: ${error.message}`);
  process.exitCode = 1;
} finally {
  await cleanUp();
}
