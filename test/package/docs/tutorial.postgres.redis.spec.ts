// Follows docs/tutorial.md block by block. Only the package's name, the ports and the servers' URLs are replaced.
// The tests are steps that build on one another.
import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { stripVTControlCharacters } from 'node:util';
import { blocksOf, outputPattern, type Example } from '../../support/documentation.js';
import { PostgresServer } from '../../../tools/servers/postgres-server.js';
import { freePort, isListening } from '../../../tools/servers/ports.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { until } from '../../support/time.js';
import { ProcessGroup } from '../process-group.js';
import { USER_ENVIRONMENT } from '../../support/user-environment.js';
import { run, TIMEOUT_MS, useSandbox } from '../project.js';

jest.setTimeout(TIMEOUT_MS);

const TUTORIAL = 'docs/tutorial.md';
const START_SHOP = 'npm run shop\n';
const PORTS = ['3001', '3002'];
const START_TIMEOUT_MS = 180_000;
/** The period of the tutorial's cron job. */
const TICK_MS = 5_000;

const steps = readFileSync(TUTORIAL, 'utf8')
  .split(/^(?=###? )/m)
  .map((text) => ({ heading: text.split('\n')[0]!, blocks: blocksOf({ file: TUTORIAL, text }) }))
  .filter(({ blocks }) => blocks.length > 0);

const replacements = new Map<string, string>();
const servers: { stop(): Promise<void> }[] = [];
/** The first terminal. */
let shop: ProcessGroup | undefined;

// Registered first, so that the instances stop before their folder is removed.
afterAll(async () => {
  await shop?.stop('SIGINT');
  for (const server of servers) await server.stop();
});

const sandbox = useSandbox();

beforeAll(async () => {
  const [redis, postgres] = await Promise.all([
    RedisServer.start({ args: ['--appendonly', 'yes'] }),
    PostgresServer.start(),
  ]);
  servers.push(redis, postgres);
  for (const port of PORTS) replacements.set(port, String(await freePort()));
  replacements
    .set('redis://localhost:6379', redis.url)
    .set('postgres://user:password@localhost/shop', postgres.url)
    .set('install nestjs-distributed-lock', `install ${sandbox.tarball}`);
});

it.each(steps)('$heading', async ({ heading, blocks }) => {
  if (!heading.startsWith('### ')) return follow(blocks);

  // The subsections are alternatives. Each moves the shop to a server, and refers to the purchases of step 3.
  const module = sandbox.path('shop/src/app.module.ts');
  const onSqlite = readFileSync(module);
  const ofStep3 = steps.find((step) => step.heading.startsWith('## 3.'))!.blocks;
  await follow([...blocks, ...ofStep3.slice(ofStep3.findIndex(({ code }) => code === START_SHOP))]);
  expect(existsSync(sandbox.path('shop/locks.db'))).toBe(false);
  writeFileSync(module, onSqlite);
});

async function follow(blocks: readonly Example[]): Promise<void> {
  let output = '';
  for (const [index, block] of blocks.entries()) {
    const code = block.code.replaceAll(new RegExp([...replacements.keys()].join('|'), 'g'), (text) =>
      replacements.get(text)!,
    );
    switch (block.language) {
      case 'ts':
      case 'js':
        writeFileSync(sandbox.path('shop', /^\/\/ (\S+)\n/.exec(code)![1]!), code);
        break;
      case 'diff':
        applyDiff(code);
        break;
      case 'sh':
        output = await (code === START_SHOP
          ? restartShop()
          : runCommands(code, blocks[index + 1]?.language === 'text'));
        break;
      case 'text':
        expectLines(output, code);
        break;
      case 'log':
        await expectReports(code);
        break;
      default:
        throw new Error(`${TUTORIAL} has a block of "${block.language}", which this test cannot follow.`);
    }
  }
}

/** Applies hunks that start with `@@ <file> @@`. The old lines of each must occur exactly once. */
function applyDiff(diff: string): void {
  for (const [, file, hunk] of diff.matchAll(/^@@ (\S+) @@\n((?:[ +-].*\n)+)/gm)) {
    const path = sandbox.path('shop', file!);
    const before = hunk!.replaceAll(/^\+.*\n|^./gm, '');
    const after = hunk!.replaceAll(/^-.*\n|^./gm, '');
    const parts = readFileSync(path, 'utf8').split(before);
    if (parts.length !== 2) throw new Error(`${file} has these lines ${parts.length - 1} times:\n${before}`);
    writeFileSync(path, parts.join(after));
  }
}

/** Runs commands in the second terminal. They may fail only if the tutorial shows their output. */
function runCommands(commands: string, hasOutput: boolean): Promise<string> {
  const project = sandbox.path('shop');
  const script = `export no_proxy=localhost npm_config_prefer_offline=true\n${commands}`;
  const args = hasOutput ? ['-c', `${script}true`] : ['-ec', script];
  return run('sh', args, existsSync(project) ? project : sandbox.path());
}

/** Presses Ctrl+C in the first terminal, starts the shop, and returns its log once both instances are ready. */
async function restartShop(): Promise<string> {
  await shop?.stop('SIGINT');
  const terminal = new ProcessGroup('sh', ['-c', START_SHOP], { cwd: sandbox.path('shop'), env: USER_ENVIRONMENT });
  shop = terminal;
  await until(() => {
    const hasExited = (terminal.leader.exitCode ?? terminal.leader.signalCode) !== null;
    const problem = /.*(exited with code|WARN|ERROR).*/.exec(terminal.log)?.[0];
    if (hasExited || problem) throw new Error(`${problem ?? 'The shop has exited.'}\n\n${terminal.log}`);
    return terminal.log.match(/successfully started.*\n/g)?.length === 2;
  }, START_TIMEOUT_MS);
  // Nest logs that line before it listens.
  for (const port of PORTS) await until(() => isListening(Number(replacements.get(port))));
  return terminal.log;
}

/** Expects the output to have each documented line as often as it is shown. Concurrent commands print in any order. */
function expectLines(output: string, documented: string): void {
  const expected = documented.trim().split('\n');
  // curl writes a body and its newline separately, so two concurrent bodies can share a line.
  const lines = stripVTControlCharacters(output).split(/\n|(?<=\})(?=\{)/);
  const found = lines.flatMap((line) => expected.find((shown) => outputPattern(shown).test(line.trim())) ?? []);
  expect({ output, lines: found.sort() }).toEqual({ output, lines: expected.sort() });
}

/** Expects the next two ticks to send as many reports as the two of the documented log. */
async function expectReports(documented: string): Promise<void> {
  const startedAt = tickOf(Date.now());
  const observed = () => reportsPerTick(shop!.log, startedAt);
  // The third tick shows that the second is complete.
  await until(() => observed().length > 2, START_TIMEOUT_MS);
  expect(observed().slice(0, 2)).toEqual(reportsPerTick(documented));
}

function reportsPerTick(log: string, afterTick = 0): number[] {
  const ticks = [...log.matchAll(/Report sent at (\S+Z)/g)].map(([, time]) => tickOf(Date.parse(time!)));
  const distinct = [...new Set(ticks)].filter((tick) => tick > afterTick);
  return distinct.map((tick) => ticks.filter((other) => other === tick).length);
}

/** A timer can fire a millisecond early. */
const tickOf = (time: number): number => Math.floor((time + 100) / TICK_MS);
