#!/usr/bin/env node
import { once } from 'node:events';
import { createInterface } from 'node:readline/promises';
import { parseArgs } from 'node:util';
import {
  modeOf,
  type ListedKey,
  type LockStore,
  type StoreHolder,
  type StoreInspection,
} from '../core/contract/index.js';
import { fencingToken } from '../core/engine/hand-off.js';
import { LockOptionsError } from '../core/errors/index.js';
import { storeOf } from './store-of.js';

const USAGE = `Usage: nestjs-distributed-lock <command> --url URL [options]

Commands:
  list [PREFIX]   the keys that are held now, with their holders
  inspect KEY     who holds a key
  release KEY     takes a key from its holder; asks first

Options:
  --url URL       the server: redis://…, postgres://…, mysql://…, sqlite:FILE, etcd://host:port, zookeeper://host:port
                  Default: the environment variable LOCK_URL
  --options JSON  what else the application gives to its store, such as '{"prefix":"shop"}' or '{"table":"locks"}'
  --limit N       how many keys to list. Default 100
  --json          prints JSON, for scripts
  --yes           releases without a question
  --help          shows this`;

class UsageError extends Error {}

const OPTIONS = {
  url: { type: 'string' },
  options: { type: 'string', default: '{}' },
  limit: { type: 'string', default: '100' },
  json: { type: 'boolean', default: false },
  yes: { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
} as const;

/** @returns the exit status: 0 done, 1 the key is free or the store failed, 2 wrong usage */
async function main(args: string[]): Promise<number> {
  const { values, positionals } = parseArgs({ args, options: OPTIONS, allowPositionals: true });
  const [command, key = ''] = positionals;
  if (values.help) return print(USAGE);
  if (command !== 'list' && command !== 'inspect' && command !== 'release') {
    throw new UsageError(command === undefined ? 'Give a command.' : `There is no command "${command}".`);
  }
  if (command !== 'list' && key === '') throw new UsageError(`Give the key: ${command} KEY.`);
  const limit = Number(values.limit);
  if (!Number.isInteger(limit) || limit < 1)
    throw new UsageError(`--limit is ${values.limit}, but must be a whole number from 1.`);
  const url = values.url ?? process.env['LOCK_URL'];
  if (url === undefined) throw new UsageError('Give --url, or set LOCK_URL.');
  const store = await storeOf(url, optionsIn(values.options));
  try {
    await store.open();
    if (command === 'list') return await list(store, { prefix: key, limit }, values.json);
    const found = await store.inspect(key);
    if (found === undefined) return print(values.json ? 'null' : `"${key}" is free.${hintFor(key)}`, 1);
    const seen = { ...found, key };
    if (command === 'inspect') return print(values.json ? json(shown(seen)) : tableOf([seen]));
    return await release(store, seen, values.yes);
  } finally {
    await store.close();
  }
}

async function list(store: LockStore, request: { prefix: string; limit: number }, asJson: boolean): Promise<number> {
  if (store.list === undefined) throw new LockOptionsError(`The ${store.name} store cannot list its keys.`);
  const keys = (await store.list(request)).sort((a, b) => (a.key < b.key ? -1 : 1));
  if (asJson) return print(json(keys.map(shown)));
  if (keys.length === 0) return print(`No key is held.${hintFor(request.prefix)}`);
  return print(tableOf(keys));
}

/** Decorators and `lockKey` escape values: a key may have another name than its values suggest. */
function hintFor(key: string): string {
  const start = key.indexOf(':') + 1;
  const escaped = key.slice(0, start) + key.slice(start).replace(/[:<{]/g, encodeURIComponent);
  return escaped === key ? '' : ` A decorator may have written it as "${escaped}".`;
}

function tableOf(keys: readonly ListedKey[]): string {
  const rows = [['KEY', 'HOLDER', 'AGE', 'REMAINING', 'TOKEN', 'WAITERS', 'MODE'], ...keys.flatMap(linesOf)];
  const widths = rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  const padded = rows.map((row) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  '));
  return padded.map((line) => line.trimEnd()).join('\n');
}

async function release(store: LockStore, found: ListedKey, sure: boolean): Promise<number> {
  if (!sure) {
    const holders = (found.holders ?? [found]).map(({ label, owner }) => label ?? owner).join(', ');
    print(
      `"${found.key}" is held by ${holders}. If that process still works, its work goes on without the lock, beside that of the next holder.`,
    );
    if ((await ask('Type the key to release it: ')) !== found.key) return print('Nothing was released.', 1);
    const now = await store.inspect(found.key);
    if (now !== undefined && ownersOf(now) !== ownersOf(found))
      return print(`"${found.key}" has another holder by now. Nothing was released.`, 1);
  }
  return (await store.forceRelease(found.key))
    ? print(`"${found.key}" was released.`)
    : print(`"${found.key}" is free.`, 1);
}

const ownersOf = ({ owner, holders }: StoreInspection): string =>
  (holders?.map((each) => each.owner) ?? [owner]).sort().join();

/** @returns `undefined` when there is nobody to answer */
async function ask(question: string): Promise<string | undefined> {
  const questions = createInterface({ input: process.stdin, output: process.stdout });
  try {
    return await Promise.race([questions.question(question), once(questions, 'close').then(() => undefined)]);
  } finally {
    questions.close();
  }
}

/** A line for each holder. */
function linesOf(found: ListedKey): string[][] {
  const { key, waiters, limit = 1, holders = [found] } = found;
  const { kind } = modeOf(limit);
  const mode = kind === 'permits' ? `${limit} permits` : kind;
  return holders.map(({ label, owner, age, remaining, fence }) => [
    key,
    label ?? owner ?? '-',
    seconds(age),
    seconds(remaining),
    fence === undefined ? '-' : String(fencingToken(fence, 0)),
    String(waiters ?? '-'),
    mode,
  ]);
}

/** With the tokens that the holders have. */
function shown(found: ListedKey): ListedKey {
  const withToken = <H extends StoreHolder>(holder: H): H =>
    holder.fence === undefined ? holder : { ...holder, fence: fencingToken(holder.fence, 0) };
  return { ...withToken(found), ...(found.holders && { holders: found.holders.map(withToken) }) };
}

function seconds(duration: number | undefined): string {
  return duration === undefined || duration === Infinity ? '-' : `${(duration / 1_000).toFixed(1)} s`;
}

/** Tokens are larger than JSON's numbers are exact. */
function json(value: StoreHolder | readonly StoreHolder[]): string {
  return JSON.stringify(value, (_, each: unknown) => (typeof each === 'bigint' ? String(each) : each), 2);
}

function print(text: string, status = 0): number {
  console.log(text);
  return status;
}

function optionsIn(text: string): object {
  try {
    const options: unknown = JSON.parse(text);
    if (typeof options === 'object' && options !== null) return options;
  } catch {
    // Said below.
  }
  throw new UsageError(`--options must be a JSON object such as '{"prefix":"shop"}'.`);
}

main(process.argv.slice(2)).then(
  (status) => (process.exitCode = status),
  (error: unknown) => {
    const { message, code } = error as NodeJS.ErrnoException;
    const usage = error instanceof UsageError || code?.startsWith('ERR_PARSE_ARGS');
    console.error(usage ? `${message}\n\n${USAGE}` : message);
    process.exitCode = usage || error instanceof LockOptionsError ? 2 : 1;
  },
);
