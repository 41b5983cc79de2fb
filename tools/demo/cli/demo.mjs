// The command line of the demo. Plain JavaScript, because it runs before anything is installed or compiled.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { cleanUp, isInterrupted, onEnd } from '../../shared/cleanup.mjs';
import { showPage } from './page.mjs';
import { printResults, Progress } from './print.mjs';
import { serverUrl } from './server-url.mjs';
import { readOptions } from '../../shared/options.mjs';
import { SERVERS } from '../../shared/stores.mjs';

/** The description and the strategies of each scenario. */
const SCENARIOS = {
  'flash-sale': ['300 buyers for 100 items', 'unprotected local-mutex lock lock-holder-killed buckets update'],
  'payment-callback': [
    'three orders, and three ways to ship one too many',
    'unprotected without-lock without-record without-constraint all-layers',
  ],
  'cluster-cron': [
    'a job every second, on three instances',
    'plain one-instance instance-killed instance-paused instance-stopped without-overlapping outage durable',
  ],
  transfer: ['concurrent transfers between two accounts', 'unprotected one-by-one together'],
  settlement: ['a slow or paused holder outlasts its lease', 'fixed-ttl renewed paused fenced'],
};
const EXPECTED = 'As expected, every flawed strategy showed its fault (✗), and no other did';
const STORES = ['sqlite', ...Object.keys(SERVERS)];

const usage = `Usage: npm run demo [-- scenario … options]

Scenarios and their strategies (default: all). To run one strategy, name both: flash-sale/lock.
${Object.entries(SCENARIOS)
  .map(([name, [description, strategies]]) => `  ${name}: ${description}\n    ${strategies}`)
  .join('\n')}

Options:
  --open            run the scenarios in a browser (the same as npm start); PORT sets the port
  --store <name>    the lock store: ${STORES.join(', ')} (default: sqlite).
                    A temporary server is started. With postgres, it holds the data too.
  --url <url>       use this server instead; for redlock: redlock:host:port,host:port,host:port
  --quick           send fewer requests
  --json            print one JSON object; use npm run --silent to omit npm's own output
  --help            print this text

The exit status is 0 if every flawed strategy showed its fault, and no other did.`;

const options = readOptions(
  usage,
  {
    store: { type: 'string', default: 'sqlite' },
    url: { type: 'string' },
    quick: { type: 'boolean', default: false },
    open: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
  },
  ({ store, url, scenarios }) => {
    const problem = scenarios.map(checkScenario).find((each) => each !== undefined);
    if (problem !== undefined) return problem;
    if (!STORES.includes(store)) return `There is no store "${store}". There are: ${STORES.join(', ')}.`;
    if (url === undefined) return undefined;
    const { protocol } = SERVERS[store] ?? {};
    if (protocol === undefined) return `--url requires --store ${Object.keys(SERVERS).join(', ')}.`;
    // The message omits the URL, which may contain a password.
    return protocol.test(url) && URL.canParse(url)
      ? undefined
      : `--url must be the URL of a server for --store ${store}.`;
  },
  'scenarios',
);

/** Returns what is wrong with a `scenario` or `scenario/strategy` argument, if anything. */
function checkScenario(path) {
  const [name] = path.split('/');
  if (!Object.hasOwn(SCENARIOS, name))
    return `There is no scenario "${name}". There are: ${Object.keys(SCENARIOS).join(', ')}.`;
  const paths = SCENARIOS[name][1].split(' ').map((strategy) => `${name}/${strategy}`);
  if (path === name || paths.includes(path)) return undefined;
  return `There is no strategy "${path}". There are: ${paths.join(', ')}.`;
}

const progress = new Progress(process.stderr);

/** Installs and compiles what is missing. The output goes to stderr, because stdout is for the results. */
function build() {
  for (const args of [
    ['scripts/bootstrap.mjs', '--demo', '--build'],
    ['node_modules/typescript7/bin/tsc', '-p', 'tools/demo'],
  ]) {
    const { status } = spawnSync(process.execPath, args, { stdio: ['ignore', 2, 2] });
    if (status !== 0) throw new Error(`node ${args.join(' ')} failed.`);
  }
}

/** Returns the scenarios that `names` select, in that order, each with only its selected strategies. */
function select(scenarios, names) {
  if (names.length === 0) return scenarios;
  const paths = Map.groupBy(new Set(names), (path) => path.split('/')[0]);
  return [...paths].map(([name, own]) => {
    const scenario = scenarios.find((each) => each.name === name);
    if (own.includes(name)) return scenario;
    return {
      ...scenario,
      protections: own.map((path) => scenario.protections.find((each) => path === `${name}/${each.name}`)),
    };
  });
}

async function main({ store, url, quick, json, open, scenarios }) {
  // The demo reads sources and static files by their paths in the repository.
  process.chdir(fileURLToPath(new URL('../../..', import.meta.url)));
  build();
  if (open) return showPage({ store, url, quick });

  const location = store === 'sqlite' ? undefined : await serverUrl(store, url);
  const start = performance.now();
  const { openDemo } = await import('../dist/tools/demo/src/harness/open-demo.js');
  const demo = await openDemo({ store, url: location, quick });
  onEnd(() => demo.close());
  onEnd(demo.listen((event) => progress.update(event, demo.scenarios)));
  const runs = [];
  for (const scenario of select(demo.scenarios, scenarios)) {
    const results = [];
    for (const { name, unavailable } of scenario.protections) {
      if (unavailable === undefined) results.push(await demo.run(scenario.name, name));
    }
    if (!json) printResults(scenario, results);
    runs.push(...results);
  }
  const ok = runs.every((run) => run.ok);
  const seconds = Number(((performance.now() - start) / 1_000).toFixed(1));
  if (json) console.log(JSON.stringify({ ok, store, seconds, runs }));
  else console.log(`\n${ok ? EXPECTED : 'Unexpected results: see PROBLEM above'} (${seconds} s).`);
  return ok ? 0 : 1;
}

try {
  process.exitCode = await main(options);
} catch (error) {
  if (!isInterrupted()) {
    progress.printLogs();
    console.error(`The demo failed: ${error.detail ?? error.message}`);
  }
  process.exitCode = 1;
} finally {
  await cleanUp();
}
