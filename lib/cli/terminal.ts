// The input and output that the commands share.
import { once } from 'node:events';
import { createInterface } from 'node:readline/promises';
import type { LockStore, RecordStore } from '../core/contract/index.js';
import { describeStore } from '../core/engine/backend/named-store.js';
import { LockKeyError } from '../core/errors/index.js';
import { isPattern } from '../core/keys/index.js';
import type { LockService } from '../lock.service.js';
import { printable } from '../utils/printable.js';
import { withoutSecrets } from '../utils/show.js';

/** Escapes a line break inside a line, because it comes from a key or another input. */
export function print(lines: string | readonly string[], status = 0): number {
  console.log([lines].flat().map(printable).join('\n'));
  return status;
}

export function aligned(table: readonly (readonly string[])[]): string[] {
  const rows = table.map((row) => row.map(printable));
  const widths = rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(widths[column] ?? 0))
      .join('  ')
      .trimEnd(),
  );
}

/** Serializes tokens as strings, because JSON numbers cannot represent them exactly. */
export function json(value: object): string[] {
  const convert = (_: string, each: unknown): unknown => {
    if (each instanceof Map || each instanceof Set) return [...each];
    return typeof each === 'bigint' ? String(each) : each;
  };
  return JSON.stringify(value, convert, 2).split('\n');
}

/** Returns `undefined` if stdin closes first. */
export async function prompt(question: string): Promise<string | undefined> {
  const questions = createInterface({ input: process.stdin, output: process.stdout });
  try {
    return await Promise.race([questions.question(question), once(questions, 'close').then(() => undefined)]);
  } finally {
    questions.close();
  }
}

/** Names the namespace, because a wrong prefix or database gives the same result as an empty store. */
export function storeLine(store: LockStore | RecordStore): string {
  return `The store is: ${describeStore(store)}. Compare that with the application's start-up log.`;
}

export function nothingFound({ runtime }: LockService, result: string): string[] {
  const { store } = runtime.backend(undefined, 'the command');
  return [result, storeLine(store), 'This command reads only locks. For an idempotency record, use: record KEY.'];
}

/** Quotes an argument, which may be an address that lacks its `--url`. */
export const quoted = (argument: string): string => `"${withoutSecrets(argument)}"`;

/** No command expands a pattern, because it could match too much. */
export function refusePattern(command: string, key: string, advice: string): void {
  if (isPattern(key))
    throw new LockKeyError(`Nothing has the key ${quoted(key)}, and ${command} takes no pattern. ${advice}`);
}
