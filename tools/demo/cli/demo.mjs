// The command line of the demo. Plain JavaScript, because it runs before anything is installed or compiled.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { cleanUp, isInterrupted, onEnd } from '../../shared/cleanup.mjs';
import { showPage } from './page.mjs';
import { printResults, Progress } from './print.mjs';
import { readOptions } from '../../shared/options.mjs';
import { SERVERS } from '../../shared/servers.mjs';

const SCENARIOS = ['flash-sale', 'payment-callback', 'cluster-cron', 'points'];
const STORES = ['sqlite', ...Object.keys(SERVERS)];

const usage = `Usage: npm run demo [-- scenario … options]

Scenarios (default: all). Append /<strategy> to run one row of a table, as in flash-sale/lock.
  flash-sale        300 buyers for 100 items: no lock, a local mutex, a distributed lock, buckets, one UPDATE
  payment-callback  one payment, many notices: a lock, an idempotency record, a unique constraint
  cluster-cron      a job in three instances: @Cron, @OnOneInstance, @WithoutOverlapping
  points            opposite transfers, slow settlements, a paused holder

Options:
  --open            run the scenarios in a browser (the same as npm start); PORT sets the port
  --store <name>    the lock store: ${STORES.join(', ')} (default: sqlite).
                    A temporary server is started. With postgres, it holds the data too.
  --url <url>       use this server instead; for redlock: redlock:host:port,host:port,host:port
  --quick           send fewer requests
  --json            print one JSON object; use npm run --silent to omit npm's own output
  --help            print this text

The exit status is 0 if every fault occurred without protection, and none with it.`;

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
    const unknown = scenarios.find((name) => !SCENARIOS.includes(name.split('/')[0]));
    if (unknown !== undefined) return `There is no scenario "${unknown}". There are: ${SCENARIOS.join(', ')}.`;
    if (!STORES.includes(store)) return `There is no store "${store}" here. There are: ${STORES.join(', ')}.`;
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

/** Returns the scenarios that `names` select, each with only its selected strategies. */
function select(scenarios, names) {
  if (names.length === 0) return scenarios;
  return scenarios.flatMap((scenario) => {
    const pathOf = ({ name }) => `${scenario.name}/${name}`;
    const paths = scenario.protections.map(pathOf);
    const unknown = names.find((name) => name.startsWith(`${scenario.name}/`) && !paths.includes(name));
    if (unknown) throw new Error(`There is no strategy "${unknown}". There are: ${paths.join(', ')}.`);
    if (names.includes(scenario.name)) return [scenario];
    const protections = scenario.protections.filter((each) => names.includes(pathOf(each)));
    return protections.length > 0 ? [{ ...scenario, protections }] : [];
  });
}

async function main({ store, url, quick, json, open, scenarios }) {
  // The demo reads sources and static files by their paths in the repository.
  process.chdir(fileURLToPath(new URL('../../..', import.meta.url)));
  build();
  if (open) return showPage({ store, url, quick });

  const server = SERVERS[store];
  const serverUrl = server && (url ?? process.env[server.variable] ?? (await server.start()));
  const start = performance.now();
  const { openDemo } = await import('../dist/tools/demo/src/harness/open-demo.js');
  const demo = await openDemo({ store, url: serverUrl, quick });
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
  else console.log(`\n${ok ? 'All results are as expected' : 'Unexpected results: see PROBLEM above'} (${seconds} s).`);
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
