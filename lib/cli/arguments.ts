// The commands and options of the tool, and their validation.
import { parseArgs } from 'node:util';
import { checkLength } from '../core/keys/index.js';
import { isObject } from '../core/options/index.js';
import { parseJson } from '../utils/parse-json.js';
import { quoted } from './terminal.js';

export const USAGE = `Usage: nestjs-distributed-lock <command> [options]

Commands:
  list [PREFIX]   list the held keys and their holders. PREFIX can end with *
  jobs            list the jobs whose last tick is still claimed, and the last success and backlog of durable jobs
  failures [KEY]  list the failed and expired ticks of durable jobs, with their errors
  rerun KEY       let the application run a failed tick again. Needs --tick
  pause KEY       keep all instances from starting the runs of a durable job
  resume KEY      end that pause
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
  --limit N       list, failures: the maximum number of keys. Default 100
  --tick TIME     rerun: the tick, as failures prints it, or in milliseconds since the epoch
  --json          list, jobs, failures, inspect, record: print JSON, for scripts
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

export class UsageError extends Error {}

const OPTIONS = {
  url: { type: 'string' },
  options: { type: 'string', default: '{}' },
  limit: { type: 'string', default: '100' },
  tick: { type: 'string' },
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
  failures: ['url', 'options', 'limit', 'json'],
  rerun: ['url', 'options', 'tick'],
  pause: ['url', 'options'],
  resume: ['url', 'options'],
  inspect: ['url', 'options', 'json'],
  release: ['url', 'options', 'yes'],
  record: ['url', 'options', 'operation', 'scope', 'json'],
  forget: ['url', 'options', 'operation', 'scope', 'yes'],
  schema: ['feature', 'table', 'schema', 'grant'],
};

type Command = keyof typeof OPTIONS_BY_COMMAND;

const isCommand = (name: string): name is Command => Object.hasOwn(OPTIONS_BY_COMMAND, name);

const SYNTAX = { options: OPTIONS, allowPositionals: true, tokens: true } as const;

type Arguments = ReturnType<typeof parseArgs<typeof SYNTAX>>;

export function parseArguments(args: string[]): Arguments {
  // parseArgs() would quote the argument, which can be '--url redis://…' with a password.
  if (args.slice(0, args.includes('--') ? args.indexOf('--') : undefined).some((arg) => /^--[\w-]*[^\w=-]/.test(arg)))
    throw new UsageError("An option is joined to its value. Pass them as two arguments, or with '=' between them.");
  return parseArgs({ args, ...SYNTAX });
}

export function commandIn({ positionals, tokens }: Arguments): { command: Command; key: string } {
  const [command, key = '', extra] = positionals;
  if (command === undefined) throw new UsageError('Specify a command.');
  if (!isCommand(command)) throw new UsageError(`There is no command ${quoted(command)}.`);
  if (command === 'jobs' && key !== '') throw new UsageError(`jobs takes no argument, but ${quoted(key)} follows it.`);
  if (!['list', 'jobs', 'failures', 'schema'].includes(command) && key === '')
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
  return { command, key };
}

function checkOptions(command: Command, names: readonly string[]): void {
  for (const [index, name] of names.entries()) {
    if (!OPTIONS_BY_COMMAND[command].includes(name))
      throw new UsageError(`--${name} does not apply to ${command}. Remove it.`);
    if (names.indexOf(name) < index) throw new UsageError(`--${name} is repeated. Pass it once.`);
  }
}

export function limitIn(text: string): number {
  const limit = Number(text);
  if (Number.isSafeInteger(limit) && limit >= 1) return limit;
  throw new UsageError(`--limit is ${text}, but must be a positive integer.`);
}

export function tickIn(text: string | undefined): number {
  if (text === undefined) throw new UsageError('Specify the tick, as failures prints it: rerun KEY --tick TIME.');
  try {
    return (
      /^\s*\d+\s*$/.test(text)
        ? Temporal.Instant.fromEpochMilliseconds(Number(text))
        : Temporal.Instant.from(text.trim())
    ).epochMilliseconds;
  } catch {
    throw new UsageError(`--tick is ${quoted(text)}, but must be a time with its zone, such as 2030-01-01T03:00:00Z.`);
  }
}

export function optionsIn(text: string): object {
  const options = parseJson(text);
  if (isObject(options) && !Array.isArray(options)) return options;
  throw new UsageError(`--options must be a JSON object such as '{"prefix":"shop"}'.`);
}
