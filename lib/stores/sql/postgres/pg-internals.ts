// The undocumented members of pg. See PRIVATE-APIS.md.
import type { Socket } from 'node:net';

export const TESTED_VERSIONS = 'pg 8.23';

type Options = Readonly<Record<string, unknown>>;
type Stream = Partial<Socket>;

export interface PoolInternals {
  readonly options: Options;
  readonly Client: new (config: object) => object;
}

export function internalsOf(pool: object): PoolInternals | undefined {
  const { options, Client } = pool as Partial<PoolInternals>;
  return options && typeof Client === 'function' ? { options, Client } : undefined;
}

/** A client of pg-native has no socket. */
export function socketOf(client: object): Stream | undefined {
  return (client as { connection?: { stream?: Stream } }).connection?.stream;
}

export function isClient(value: object): boolean {
  return 'processID' in value;
}

export function backendKeyOf(client: object): { readonly processID?: unknown; readonly secretKey?: unknown } {
  const { processID, secretKey } = client as { processID?: unknown; secretKey?: unknown };
  return { processID, secretKey };
}
