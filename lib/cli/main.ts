#!/usr/bin/env node
import { createRequire } from 'node:module';
import { LockKeyError, LockOptionsError } from '../core/errors/index.js';
import { schemaStatements } from '../sql-access/tables/schema.js';
import { printable } from '../utils/printable.js';
import { commandIn, limitIn, optionsIn, parseArguments, USAGE, UsageError } from './arguments.js';
import { describeError, withoutArgumentSecrets } from './error-messages.js';
import { lockCommand } from './lock-commands.js';
import { recordCommand } from './record-commands.js';
import { recordsFromUrl, storeFromUrl } from './store-from-url.js';
import { print } from './terminal.js';

/**
 * Returns the exit status: 0 for success, 1 if the lock or record is missing or was kept, or the store failed, and 2
 * for a usage error.
 */
async function main(args: string[]): Promise<number> {
  const parsed = parseArguments(args);
  const { values } = parsed;
  if (values.help) return print(USAGE.split('\n'));
  if (values.version) return print(packageVersion());
  const { command, key } = commandIn(parsed);
  if (command === 'schema') {
    const { feature, table, schema, grant: grantTo } = values;
    return printSchema(key, { feature, table, schema, grantTo });
  }
  const limit = limitIn(values.limit);
  const url = values.url ?? process.env['LOCK_URL'];
  if (url === undefined) throw new UsageError('Pass --url, or set LOCK_URL.');
  if (command === 'record' || command === 'forget')
    return recordCommand(command, await recordsFromUrl(url, optionsIn(values.options)), key, values);
  return lockCommand(command, await storeFromUrl(url, optionsIn(values.options)), key, { ...values, limit });
}

function packageVersion(): string {
  return (createRequire(import.meta.url)('nestjs-distributed-lock/package.json') as { version: string }).version;
}

function printSchema(name: string, options: object): number {
  const dialect = name === 'mariadb' ? 'mysql' : name;
  if (dialect !== 'postgres' && dialect !== 'mysql' && dialect !== 'sqlite') {
    throw new UsageError('Specify the dialect: schema postgres, schema mysql or schema sqlite.');
  }
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  const statements = schemaStatements(dialect, given, `schema ${name}`);
  const script = statements.map((text) => `${text};`).join('\n\n');
  return print(script.split('\n'));
}

main(process.argv.slice(2)).then(
  (status) => (process.exitCode = status),
  (error: unknown) => {
    const { code } = error as NodeJS.ErrnoException;
    const usage = error instanceof UsageError || code?.startsWith('ERR_PARSE_ARGS');
    const text = withoutArgumentSecrets(describeError(error), process.argv.slice(2));
    // The messages of parseArgs() have several lines.
    const message = printable(usage ? text.replaceAll('\n', ' ') : text);
    console.error(usage ? `${message}\n\n${USAGE}` : message);
    process.exitCode = usage || error instanceof LockOptionsError || error instanceof LockKeyError ? 2 : 1;
  },
);
