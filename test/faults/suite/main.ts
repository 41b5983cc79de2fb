// Usage: npm run test:faults -- [--store NAME] [--seed N] [--seconds N] [--nemesis NAME] [--report]
import { randomInt } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { detailOf } from '../../../lib/core/errors/lock.error.js';
import { positiveInteger } from '../../support/arguments.js';
import { hasServer } from '../../support/servers/available.js';
import { RESULTS_FOLDER, TABLE_HEADER, tableRow, type Result } from './results.js';
import { runTarget } from './run.js';
import { TARGETS, type Target } from './targets.js';

const REPORTED_VIOLATIONS = 5;

function parseOptions() {
  const { values } = parseArgs({
    options: {
      store: { type: 'string', multiple: true },
      seed: { type: 'string', default: String(randomInt(1, 1_000_000)) },
      seconds: { type: 'string', default: '30' },
      nemesis: { type: 'string', multiple: true },
      report: { type: 'boolean', default: false },
    },
  });
  return {
    targets: values.store ? [...new Set(values.store.flatMap(findTargets))] : TARGETS,
    /** Whether a missing server is an error. */
    isExplicit: values.store !== undefined,
    seed: positiveInteger('seed', values.seed),
    seconds: positiveInteger('seconds', values.seconds),
    nemeses: values.nemesis,
    report: values.report,
  };
}

/** Accepts a target, such as `postgres-row`, or a store with all its targets, such as `postgres`. */
function findTargets(store: string): Target[] {
  const found = TARGETS.filter(({ name, server }) => store === name || store === server);
  if (found.length > 0) return found;
  const names = new Set(TARGETS.flatMap(({ name, server }) => [server, name]));
  throw new Error(`--store is "${store}", but must be one of: ${[...names].join(', ')}.`);
}

function savedResults(targets: readonly Target[]): Result[] {
  const files = targets.map(({ name }) => join(RESULTS_FOLDER, name, 'result.json')).filter(existsSync);
  if (files.length === 0) throw new Error(`There are no results in ${RESULTS_FOLDER}. Run without --report first.`);
  return files.map((file) => JSON.parse(readFileSync(file, 'utf8')) as Result);
}

async function main(): Promise<void> {
  const { targets, isExplicit, report, ...options } = parseOptions();
  if (report) {
    console.log([TABLE_HEADER, ...savedResults(targets).map(tableRow)].join('\n'));
    return;
  }

  const missing = targets.filter(({ server }) => !hasServer(server));
  const names = missing.map(({ name }) => name).join(', ');
  if (!hasServer('redis')) throw new Error('The counters of the suite need Redis. Run: npm run setup:servers');
  if (isExplicit && missing.length > 0) throw new Error(`There is no server for ${names}. Run: npm run setup:servers`);

  const { seed, seconds, nemeses = [] } = options;
  console.log(
    `Seed ${seed}, ${seconds} s for each store. Histories and timelines: ${RESULTS_FOLDER}\n\n${TABLE_HEADER}`,
  );
  const results: Result[] = [];
  for (const target of targets.filter((each) => !missing.includes(each))) {
    const result = await runTarget(target, { ...options, folder: join(RESULTS_FOLDER, target.name) });
    console.log(tableRow(result));
    results.push(result);
  }
  for (const { target, violations } of results.filter((result) => result.violations.length > 0)) {
    const replay = `--store ${target} --seed ${seed} --seconds ${seconds}${nemeses.map((name) => ` --nemesis ${name}`).join('')}`;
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
