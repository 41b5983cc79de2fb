// Without a pipe, a route passes the text of its path to a parameter that is declared as a number.
import { show } from '../../utils/show.js';
import { LockKeyError } from '../errors/index.js';

/** Whether a declared `number` or `bigint` is a string other than its canonical text. */
export function isMisspelt(value: unknown, type: unknown): value is string {
  if (typeof value !== 'string' || value === '') return false;
  if (type === BigInt) return !/^(0|-?[1-9]\d*)$/.test(value);
  return type === Number && !(Number.isFinite(Number(value)) && String(Number(value)) === value);
}

/** The value is never converted, which would change the keys that are stored. */
export function misspeltError(name: string, value: string, callSite: string): LockKeyError {
  return new LockKeyError(
    `${callSite}: ${name} is declared as a number, but is the string ${show(value)}, so one number could have several keys. ` +
      'If it is text or a 64-bit ID, declare it as a string, which keeps its keys. Otherwise send the plain number, as 7 for 007, or parse it with a pipe. Nothing was locked.',
  );
}
