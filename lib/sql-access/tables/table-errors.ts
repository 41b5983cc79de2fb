import type { LockOptionsError } from '../../core/errors/index.js';
import { optionError } from '../../core/options/index.js';
import type { TableFault, TableSet } from './declaration.js';

/** The user of a set of tables, for error messages. */
export interface TableUser {
  readonly callSite: string;
  readonly set: TableSet;
  readonly role?: string | undefined;
}

export function tableError(user: TableUser, fault: TableFault, problem: string, cause?: unknown): LockOptionsError {
  const { dialect, feature, tables, schema } = user.set;
  const options = Object.entries({
    feature: feature === 'locks' ? undefined : feature,
    table: tables.lock,
    // On MySQL, a migration uses the database of its connection.
    schema: dialect === 'postgres' ? schema : undefined,
    grantTo: fault === 'mismatch' ? undefined : (user.role ?? (fault === 'denied' ? 'ROLE' : undefined)),
  }).filter((option): option is [string, string] => option[1] !== undefined);
  const call = `${dialect}Schema({ ${options.map(([name, value]) => `${name}: '${value}'`).join(', ')} })`;
  const flags = options.map(([name, value]) => `--${name === 'grantTo' ? 'grant' : name} ${shellWord(value)}`);
  const source = `${call}, which "npx nestjs-distributed-lock schema ${dialect} ${flags.join(' ')}" prints`;
  const note = fault === 'denied' && user.role === undefined ? ". Replace ROLE with the application's role" : '';
  const fix =
    fault === 'mismatch'
      ? `If the table belongs to other code, set the option table to another name. Otherwise, make it match ${source}`
      : `In a migration, run the statements of ${source}`;
  return optionError(user.callSite, `${problem}. ${fix}${note}`, cause);
}

function shellWord(value: string): string {
  return /^[\w.@%-]+$/.test(value) ? value : `'${value}'`;
}
