import { findNonData } from '../utils/plain-data.js';
import { func, optionError } from './options/rules.js';

/** The default of `maxSize`: the largest result that is stored, in bytes. */
export const DEFAULT_MAX_SIZE = 1_000_000;

/** Converts a result that is not plain data, such as an entity. Set both functions or neither. */
export interface ResultCodec<T = unknown> {
  /* eslint-disable @typescript-eslint/no-invalid-void-type -- as methods, they accept narrower parameter types */
  /** Returns the plain data to store: primitives, object literals, arrays, dates, buffers, maps and sets. */
  serialize?(this: void, result: T): unknown;
  /** Rebuilds the result for a repeated call from what `serialize` returned. */
  deserialize?(this: void, data: unknown): T | Promise<T>;
  /* eslint-enable @typescript-eslint/no-invalid-void-type */
}

const converter = func('a function, because serialize and deserialize are set together');

/** @throws LockOptionsError unless both functions are set, or neither */
export function checkCodec({ serialize, deserialize }: ResultCodec, callSite: string): void {
  if (serialize === undefined && deserialize === undefined) return;
  converter(serialize, 'serialize', callSite);
  converter(deserialize, 'deserialize', callSite);
}

/**
 * Returns the data to store for a result.
 *
 * @throws LockOptionsError if it is not plain data
 */
export async function toData(result: unknown, { serialize }: ResultCodec, callSite: string): Promise<unknown> {
  const data = serialize ? await serialize(result) : result;
  const problem = findNonData(data, serialize ? 'serialize(result)' : 'result');
  if (problem === undefined) return data;
  throw optionError(
    callSite,
    `${problem.path} is ${problem.kind}, which cannot be stored. Return plain data, or set serialize and deserialize`,
  );
}

export function fromData(data: unknown, { deserialize }: ResultCodec): unknown {
  return deserialize ? deserialize(data) : data;
}
