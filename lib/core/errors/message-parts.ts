/** A remedy that only an application can follow. The command line prints another in its place. */
export interface Remedy {
  /** What it asks for: a client as one of several fixes, a client or a pool, a client for Sentinel, or a schema. */
  readonly kind: 'alternative' | 'client' | 'sentinel' | 'schema';
  readonly text: string;
}

export type MessagePart = string | Remedy;

export const OR_PASS_CLIENT: Remedy = { kind: 'alternative', text: ', or pass a client' };
export const OR_PASS_POOL: Remedy = { kind: 'alternative', text: ', or pass a pool of it' };

/** Kept beside the errors, so that neither their public types nor the logs show the parts. */
const partsByError = new WeakMap<object, readonly MessagePart[]>();

export function errorOf<E extends Error, Rest extends unknown[]>(
  ErrorClass: new (message: string, ...rest: Rest) => E,
  parts: readonly MessagePart[],
  ...rest: Rest
): E {
  const error = new ErrorClass(parts.map((part) => (typeof part === 'string' ? part : part.text)).join(''), ...rest);
  if (parts.some((part) => typeof part !== 'string')) partsByError.set(error, parts);
  return error;
}

export function partsOf(error: unknown): readonly MessagePart[] | undefined {
  return partsByError.get(error as object);
}
