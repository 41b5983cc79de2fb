// The members of pg that it does not document. PRIVATE-APIS.md says what happens without each.
import type { Socket } from 'node:net';

export const TESTED_VERSIONS = 'pg 8.23';

type Options = Readonly<Record<string, unknown>>;
type Stream = Partial<Socket>;

/** What a pool is created from. */
export interface PoolInternals {
  readonly options: Options;
  readonly Client: new (config: object) => object;
}

/** Returns the options and the client class of a pool, or `undefined` if they cannot be read. */
export function internalsOf(pool: object): PoolInternals | undefined {
  const { options, Client } = pool as Partial<PoolInternals>;
  return options && typeof Client === 'function' ? { options, Client } : undefined;
}

/** Returns the socket of a client. A client of pg-native has none. */
export function socketOf(client: object): Stream | undefined {
  return (client as { connection?: { stream?: Stream } }).connection?.stream;
}

/** Whether an object with a method `connect()` is a single client, and not a pool. */
export function isClient(value: object): boolean {
  return 'processID' in value;
}

/** Returns the key data that a client received in its handshake, as far as it can be read. */
export function backendKeyOf(client: object): { readonly processID?: unknown; readonly secretKey?: unknown } {
  const { processID, secretKey } = client as { processID?: unknown; secretKey?: unknown };
  return { processID, secretKey };
}
