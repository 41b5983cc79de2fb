import { examine } from '../utils/plain-data.js';
import { func, optionError } from './options/rules.js';

/** In bytes. */
export const DEFAULT_MAX_SIZE = 1_000_000;

/**
 * Converts a result that is not plain data, such as an entity. Set both functions or neither. They may return
 * `undefined` only if they are given `undefined` or `null`.
 */
export interface ResultCodec<T = unknown> {
  /* eslint-disable @typescript-eslint/no-invalid-void-type -- as methods, they accept narrower parameter types */
  /** Returns the plain data to store: primitives, object literals, arrays, dates, buffers, maps and sets. */
  serialize?(this: void, result: T): unknown;
  /** Rebuilds the result for a repeated call from what `serialize` returned. */
  deserialize?(this: void, data: unknown): T | Promise<T>;
  /* eslint-enable @typescript-eslint/no-invalid-void-type */
}

const converter = func('a function, because serialize and deserialize are set together');

export function checkCodec({ serialize, deserialize }: ResultCodec, callSite: string): void {
  if (serialize === undefined && deserialize === undefined) return;
  converter(serialize, 'serialize', callSite);
  converter(deserialize, 'deserialize', callSite);
}

export async function toData(
  result: unknown,
  { serialize }: ResultCodec,
  callSite: string,
  maxSize = Infinity,
): Promise<unknown> {
  const data = serialize ? await serialize(result) : result;
  refuseMissingReturn('serialize', result, data, callSite);
  return checkData(data, serialize ? 'serialize(result)' : 'result', callSite, maxSize);
}

export function checkData(data: unknown, path: string, callSite: string, maxSize: number): unknown {
  const { size, nonData: problem } = examine(data, path, maxSize);
  checkSize(size, maxSize);
  if (problem === undefined) return data;
  throw optionError(
    callSite,
    `${problem.path} is ${problem.kind}, which cannot be stored. Return plain data, or set serialize and deserialize`,
  );
}

export function checkSize(size: number, maxSize: number): void {
  if (size > maxSize) throw new RangeError(`it has at least ${size} bytes, but maxSize is ${maxSize}`);
}

/** Returns the result for stored data. If that fails, the record stays intact for a corrected `deserialize`. */
export async function fromData(data: unknown, { deserialize }: ResultCodec): Promise<unknown> {
  const result = deserialize ? await deserialize(data) : data;
  refuseMissingReturn('deserialize', data, result, 'A repeated call');
  return result;
}

/** A converter without its `return` would replace the result of every repeated call. */
function refuseMissingReturn(name: keyof ResultCodec, input: unknown, output: unknown, callSite: string): void {
  if (output !== undefined || input === undefined || input === null) return;
  throw optionError(callSite, `${name} returned undefined. Return the converted value, or null if there is none`);
}
