#!/usr/bin/env node
import { createRequire } from 'node:module';
import { parseArgs } from 'node:util';
import { holdersOf, modeOf, type ListedKey, type StoreHolder, type StoreInspection } from '../core/contract/index.js';
import { fencingToken } from '../core/engine/holding/hand-off.js';
import { LockKeyError, LockOptionsError } from '../core/errors/index.js';
import { CLAIM_PREFIX } from '../core/jobs/tick.js';
import {
  canonicalKey,
  checkLength,
  isPattern,
  searchAsTyped,
  withoutNamespace,
  withoutWildcard,
} from '../core/keys/index.js';
import { ownersOf } from '../core/runtime/inspection.js';
import { createLockService } from '../lock-standalone.js';
import type { LockService } from '../lock.service.js';
import { schemaStatements } from '../sql-access/tables/schema.js';
import { printable } from '../utils/printable.js';
import { withoutSecrets } from '../utils/show.js';
import { describeError, explainOpenError } from './error-messages.js';
import { jobsCommand } from './jobs-command.js';
import { recordCommand } from './record-commands.js';
import { recordsFromUrl, storeFromUrl } from './store-from-url.js';
import { aligned, json, nothingFound, print, prompt, quoted, refusePattern } from './terminal.js';

const USAGE = `Usage: nestjs-distributed-lock <command> [options]

Commands:
  list [PREFIX]   list the held keys and their holders. PREFIX can end with *
  jobs            list the jobs whose last tick is still claimed, and the last success and backlog of durable jobs
  inspect KEY     show the holder of a key
  release KEY     force-release a key, after confirmation
  record KEY      show the idempotency record of a key
  forget KEY      delete a completed idempotency record, after confirmation, so that its call can run again
  schema DIALECT  print the SQL that creates the tables, for a migration: postgres, mysql or sqlite. Needs no server

Options:
  --url URL       the server: redis://…, postgres://…, mysql://…, mongodb://…, sqlite:FILE, etcd://host:port,
                  etcds://host:port (TLS), zookeeper://host:port
                  Default: the environment variable LOCK_URL
  --options JSON  the application's other store options, such as '{"prefix":"shop"}' or '{"table":"locks"}'
  --limit N       list: the maximum number of keys. Default 100
  --json          list, jobs, inspect, record: print JSON, for scripts
  --yes           release, forget: skip the confirmation
  --version       show the version of the package
  --help          show this help

Options of record and forget:
  --operation OP  the operation: its name, a template such as 'refund:*', a route such as 'POST /orders', or 'run()'
                  Default: run(), and the templates that fit KEY
  --scope SCOPE   for the value of a header as KEY: its scope, such as a user's ID, or global

Options of schema:
  --feature NAME  locks, records, transaction (lockInTransaction) or once (onceInTransaction). Default locks
  --table NAME    the table option of the feature
  --schema NAME   postgres: the schema option of the feature
  --grant ROLE    also grant this role the privileges that it needs. On MySQL, USER or USER@HOST`;

class UsageError extends Error {}

const OPTIONS = {
  url: { type: 'string' },
  options: { type: 'string', default: '{}' },
  limit: { type: 'string', default: '100' },
  json: { type: 'boolean', default: false },
  yes: { type: 'boolean', default: false },
  operation: { type: 'string' },
  scope: { type: 'string' },
  feature: { type: 'string' },
  table: { type: 'string' },
  schema: { type: 'string' },
  grant: { type: 'string' },
  version: { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
} as const;

const OPTIONS_BY_COMMAND = {
  list: ['url', 'options', 'limit', 'json'],
  jobs: ['url', 'options', 'json'],
  inspect: ['url', 'options', 'json'],
  release: ['url', 'options', 'yes'],
  record: ['url', 'options', 'operation', 'scope', 'json'],
  forget: ['url', 'options', 'operation', 'scope', 'yes'],
  schema: ['feature', 'table', 'schema', 'grant'],
};

type Command = keyof typeof OPTIONS_BY_COMMAND;

const isCommand = (name: string): name is Command => Object.hasOwn(OPTIONS_BY_COMMAND, name);

/** Returns the exit status: 0 for success, 1 if the key is free or the store failed, 2 for a usage error. */
async function main(args: string[]): Promise<number> {
  // parseArgs() would quote the argument, which can be '--url redis://…' with a password.
  if (args.slice(0, args.includes('--') ? args.indexOf('--') : undefined).some((arg) => /^--[\w-]*[^\w=-]/.test(arg)))
    throw new UsageError("An option is joined to its value. Pass them as two arguments, or with '=' between them.");
  const { values, positionals, tokens } = parseArgs({ args, options: OPTIONS, allowPositionals: true, tokens: true });
  const [command, key = '', extra] = positionals;
  if (values.help) return print(USAGE);
  if (values.version) return print(packageVersion());
  if (command === undefined) throw new UsageError('Specify a command.');
  if (!isCommand(command)) throw new UsageError(`There is no command ${quoted(command)}.`);
  if (command === 'jobs' && key !== '') throw new UsageError(`jobs takes no argument, but ${quoted(key)} follows it.`);
  if (['inspect', 'release', 'record', 'forget'].includes(command) && key === '')
    throw new UsageError(`Specify the key: ${command} KEY.`);
  checkLength(key, 'the argument', command);
  if (extra !== undefined) {
    throw new UsageError(
      `${command} takes one argument, but ${quoted(extra)} follows ${quoted(key)}. Run it once for each, or quote a key that has spaces.`,
    );
  }
  checkOptions(
    command,
    tokens.flatMap((token) => (token.kind === 'option' ? [token.name] : [])),
  );
  if (command === 'schema') {
    const { feature, table, schema, grant: grantTo } = values;
    return printSchema(key, { feature, table, schema, grantTo });
  }
  const limit = Number(values.limit);
  if (!Number.isSafeInteger(limit) || limit < 1)
    throw new UsageError(`--limit is ${values.limit}, but must be a positive integer.`);
  const url = values.url ?? process.env['LOCK_URL'];
  if (url === undefined) throw new UsageError('Pass --url, or set LOCK_URL.');
  if (command === 'record' || command === 'forget')
    return recordCommand(command, await recordsFromUrl(url, optionsIn(values.options)), key, values);
  const store = await storeFromUrl(url, optionsIn(values.options));
  const locks = await createLockService({ store, logger: false, startupTimeout: 0 }).catch(explainOpenError);
  try {
    if (command === 'list') return await list(locks, { prefix: key, limit }, values.json);
    if (command === 'jobs') return await jobsCommand(locks, values.json);
    const found = await inspect(locks, key);
    if (found === undefined) {
      await refuseOtherSpelling(locks, command, key);
      return print(values.json ? 'null' : nothingFound(locks, `${quoted(key)} is free.${hintFor(key)}`), 1);
    }
    const seen = { ...found, key: canonicalKey(key) };
    if (command === 'inspect') return print(values.json ? json(shown(seen)) : tableOf([seen]));
    return await release(locks, seen, values.yes);
  } finally {
    await locks.close();
  }
}

function packageVersion(): string {
  const manifest = createRequire(import.meta.url)('nestjs-distributed-lock/package.json') as { version: string };
  return manifest.version;
}

function checkOptions(command: Command, names: readonly string[]): void {
  for (const [index, name] of names.entries()) {
    if (!OPTIONS_BY_COMMAND[command].includes(name))
      throw new UsageError(`--${name} does not apply to ${command}. Remove it.`);
    if (names.indexOf(name) < index) throw new UsageError(`--${name} is repeated. Pass it once.`);
  }
}

function printSchema(name: string, options: object): number {
  const dialect = name === 'mariadb' ? 'mysql' : name;
  if (dialect !== 'postgres' && dialect !== 'mysql' && dialect !== 'sqlite') {
    throw new UsageError('Specify the dialect: schema postgres, schema mysql or schema sqlite.');
  }
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  const statements = schemaStatements(dialect, given, `schema ${name}`);
  return print(statements.map((text) => `${text};`).join('\n\n'));
}

async function list(
  locks: LockService,
  { prefix, limit }: { prefix: string; limit: number },
  asJson: boolean,
): Promise<number> {
  const { engine } = locks.runtime;
  const backend = locks.runtime.backend(undefined, 'list');
  // One extra key shows whether the list is complete.
  const search = (text: string) =>
    engine.admin.list(backend, { prefix: withoutWildcard(text), exclude: CLAIM_PREFIX, limit: limit + 1 });
  const found = await searchAsTyped(prefix, backend.store.description, search, ({ length }) => length === 0);
  if (found.length === 0 && isPattern(withoutWildcard(prefix))) {
    throw new LockKeyError(
      `No key starts with ${quoted(prefix)}, and list takes no pattern other than a * at the end. ` +
        'Pass the text that the keys start with, or nothing, and filter the output.',
    );
  }
  const keys = [...found].sort((a, b) => (a.key < b.key ? -1 : 1)).slice(0, limit);
  if (found.length > limit)
    console.error(`More keys are held than the ${limit} listed. Raise --limit, or use a longer prefix.`);
  if (asJson) return print(json(keys.map(shown)));
  if (keys.length === 0) return print(nothingFound(locks, `No key is held.${hintFor(withoutWildcard(prefix))}`));
  return print(tableOf(keys));
}

/**
 * Explains why a key was not found, if it is a pattern or has the store's prefix. Releasing the key that it may mean
 * could evict another holder, because any text is a valid key.
 */
async function refuseOtherSpelling(locks: LockService, command: string, typed: string): Promise<void> {
  refusePattern(command, typed, 'Find the keys with list, and pass one whole key.');
  const key = withoutNamespace(typed, locks.runtime.backend(undefined, command).store.description);
  if (key === typed || key === '' || (await inspect(locks, key)) === undefined) return;
  throw new LockKeyError(
    `${quoted(typed)} is free, but ${quoted(key)} is held. ${command} takes a key without the store's prefix and braces.`,
  );
}

/** Suggests the escaped form of a key, because decorators and `lockKey` percent-encode the values in it. */
function hintFor(key: string): string {
  const start = key.indexOf(':') + 1;
  const escaped = key.slice(0, start) + key.slice(start).replace(/[:<{]/g, encodeURIComponent);
  return escaped === key || withoutSecrets(key) !== key ? '' : ` A decorator may have written it as "${escaped}".`;
}

function tableOf(keys: readonly ListedKey[]): string {
  return aligned([['KEY', 'HOLDER', 'AGE', 'REMAINING', 'TOKEN', 'WAITERS', 'MODE'], ...keys.flatMap(linesOf)]);
}

/** Unlike `locks.inspect()`, returns the owner tokens, which tell two holders of one process apart. */
function inspect({ runtime }: LockService, key: string): Promise<StoreInspection | undefined> {
  return runtime.engine.admin.inspect(runtime.backend(undefined, 'inspect'), key);
}

async function release(locks: LockService, found: ListedKey, sure: boolean): Promise<number> {
  const { runtime } = locks;
  const owners = sure ? undefined : ownersOf(found);
  if (!sure) {
    const holders = holdersOf(found).map(({ label, owner }) => label ?? owner ?? 'an unknown holder');
    const risk =
      holders.length > 1
        ? `All ${holders.length} holders lose the lock. Any that is still working runs alongside the next holders.`
        : 'If that process is still working, it continues without the lock, alongside the next holder.';
    print(printable(`"${found.key}" is held by ${holders.join(', ')}. ${risk}`));
    if (canonicalKey((await prompt('Type the key to release it: ')) ?? '') !== found.key)
      return print('Nothing was released.', 1);
    const now = await inspect(locks, found.key);
    if (now !== undefined && ownersOf(now)?.join() !== owners?.join())
      return print(`"${found.key}" now has a different holder. Nothing was released.`, 1);
  }
  return (await runtime.engine.admin.forceRelease(runtime.backend(undefined, 'release'), found.key, owners))
    ? print(`"${found.key}" was released.`)
    : print(`"${found.key}" is no longer held by that holder.`, 1);
}

/** Returns one table row per holder. */
function linesOf(found: ListedKey): string[][] {
  const { key, waiters, limit = 1 } = found;
  const { kind } = modeOf(limit);
  const mode = kind === 'permits' ? `${limit} permits` : kind;
  return holdersOf(found).map(({ label, owner, age, remaining, fence }) => [
    printable(key),
    printable(label ?? owner ?? '-'),
    seconds(age),
    seconds(remaining),
    fence === undefined ? '-' : String(fencingToken(fence, 0)),
    String(waiters ?? '-'),
    mode,
  ]);
}

/** Converts the store's fences to the values that holders see as `lock.fencingToken`. */
function shown(found: ListedKey): ListedKey {
  const withToken = <H extends StoreHolder>(holder: H): H =>
    holder.fence === undefined ? holder : { ...holder, fence: fencingToken(holder.fence, 0) };
  return { ...withToken(found), ...(found.holders && { holders: found.holders.map(withToken) }) };
}

function seconds(duration: number | undefined): string {
  return duration === undefined || duration === Infinity ? '-' : `${(duration / 1_000).toFixed(1)} s`;
}

function optionsIn(text: string): object {
  try {
    const options: unknown = JSON.parse(text);
    if (typeof options === 'object' && options !== null && !Array.isArray(options)) return options;
  } catch {
    // Reported below, like any other invalid value.
  }
  throw new UsageError(`--options must be a JSON object such as '{"prefix":"shop"}'.`);
}

/** A message can quote any argument, which may be a misplaced address. None quotes the JSON of `--options`. */
function withoutArgumentSecrets(message: string, args: readonly string[]): string {
  return args
    .filter((arg) => !arg.startsWith('{"'))
    .flatMap((arg) => [arg, canonicalKey(arg), withoutWildcard(arg)].map((text) => text.replace(/^--[\w-]+=/, '')))
    .reduce((text, arg) => text.replaceAll(arg, () => withoutSecrets(arg)), message);
}

main(process.argv.slice(2)).then(
  (status) => (process.exitCode = status),
  (error: unknown) => {
    const { code } = error as NodeJS.ErrnoException;
    const message = withoutArgumentSecrets(describeError(error), process.argv.slice(2));
    const usage = error instanceof UsageError || code?.startsWith('ERR_PARSE_ARGS');
    console.error(usage ? `${message}\n\n${USAGE}` : message);
    process.exitCode = usage || error instanceof LockOptionsError || error instanceof LockKeyError ? 2 : 1;
  },
);
