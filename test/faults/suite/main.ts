// Usage: npm run test:faults -- [--store NAME] [--seed N] [--seconds N] [--nemesis NAME] [--load [--rate N]] [--report]
import { randomInt } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { detailOf } from '../../../lib/core/errors/index.js';
import { positiveInteger } from '../../support/arguments.js';
import { hasServer } from '../../../tools/servers/binaries.mjs';
import { runLoad } from './load.js';
import { LOAD_TABLE, RESULTS_FOLDER, TABLE, type Result, type Table } from './results.js';
import { runTarget, type RunOptions } from './run.js';
import { NETWORKED_TARGETS, TARGETS, type Target } from './targets.js';

const REPORTED_VIOLATIONS = 5;
const MAX_RECOVERY_MS = 5_000;

/** One way to run a target. */
interface Profile<R> {
  readonly folder: string;
  readonly table: Table<R>;
  /** The arguments that select it. */
  readonly flags: string;
  readonly run: (target: Target, options: RunOptions) => Promise<R>;
}

function parseOptions() {
  const { values } = parseArgs({
    options: {
      store: { type: 'string', multiple: true },
      seed: { type: 'string', default: String(randomInt(1, 1_000_000)) },
      seconds: { type: 'string' },
      load: { type: 'boolean', default: false },
      rate: { type: 'string', default: '50' },
      nemesis: { type: 'string', multiple: true },
      report: { type: 'boolean', default: false },
    },
  });
  const all = values.load ? NETWORKED_TARGETS : TARGETS;
  return {
    targets: values.store ? [...new Set(values.store.flatMap((store) => findTargets(store, all)))] : all,
    /** Whether a missing server is an error. */
    isExplicit: values.store !== undefined,
    seed: positiveInteger('seed', values.seed),
    seconds: positiveInteger('seconds', values.seconds ?? (values.load ? '15' : '30')),
    load: values.load,
    rate: positiveInteger('rate', values.rate),
    nemeses: values.nemesis,
    report: values.report,
  };
}

/** Accepts a target, such as `redis-cluster`, or a store with all its targets, such as `redis`. */
function findTargets(store: string, all: readonly Target[]): Target[] {
  const found = all.filter(({ name, server }) => store === name || store === server);
  if (found.length > 0) return found;
  const names = new Set(all.flatMap(({ name, server }) => [server, name]));
  throw new Error(`--store is "${store}", but must be one of: ${[...names].join(', ')}.`);
}

function savedResults<R>(targets: readonly Target[], folder: string): R[] {
  const files = targets.map(({ name }) => join(folder, name, 'result.json')).filter(existsSync);
  if (files.length === 0) throw new Error(`There are no results in ${folder}. Run without --report first.`);
  return files.map((file) => JSON.parse(readFileSync(file, 'utf8')) as R);
}

async function main(): Promise<void> {
  const { load, rate, ...options } = parseOptions();
  if (!load) return runAll({ folder: RESULTS_FOLDER, table: TABLE, flags: '', run: runTarget }, options);
  const run = (target: Target, given: RunOptions) =>
    runLoad(target, { ...given, rate, maxRecoveryMs: MAX_RECOVERY_MS });
  return runAll(
    { folder: join(RESULTS_FOLDER, 'load'), table: LOAD_TABLE, flags: ` --load --rate ${rate}`, run },
    options,
  );
}

async function runAll<R extends Pick<Result, 'target' | 'violations'>>(
  { folder, table, flags, run }: Profile<R>,
  { targets, isExplicit, report, ...options }: Omit<ReturnType<typeof parseOptions>, 'load' | 'rate'>,
): Promise<void> {
  if (report) {
    console.log([table.header, ...savedResults<R>(targets, folder).map(table.row)].join('\n'));
    return;
  }

  const missing = targets.filter(({ server }) => !hasServer(server));
  const names = missing.map(({ name }) => name).join(', ');
  if (!hasServer('redis')) throw new Error('The counters of the suite need Redis. Run: npm run setup:servers');
  if (isExplicit && missing.length > 0) throw new Error(`There is no server for ${names}. Run: npm run setup:servers`);

  const { seed, seconds, nemeses = [] } = options;
  console.log(`Seed ${seed}, ${seconds} s. Histories and timelines: ${folder}\n\n${table.header}`);
  const results: R[] = [];
  for (const target of targets.filter((each) => !missing.includes(each))) {
    const result = await run(target, { ...options, folder: join(folder, target.name) });
    console.log(table.row(result));
    results.push(result);
  }
  for (const { target, violations } of results.filter((result) => result.violations.length > 0)) {
    const replay = `--store ${target}${flags} --seed ${seed} --seconds ${seconds}${nemeses.map((name) => ` --nemesis ${name}`).join('')}`;
    console.log(`\n${target} has ${violations.length} violations. Repeat: npm run test:faults -- ${replay}`);
    for (const violation of violations.slice(0, REPORTED_VIOLATIONS)) console.log(`  ${violation}`);
    process.exitCode = 1;
  }
  if (missing.length > 0) console.log(`\nNot run, because the server is missing: ${names}.`);
}

// Without a handler, a signal would skip the 'exit' listener that kills the servers.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

await main().catch((error: unknown) => {
  console.error(detailOf(error));
  process.exit(1);
});
