import type { PoolOwner } from '../../../lib/stores/postgres/index.js';

/** A library object whose pool a store can use. */
export type OpenOwner<Name extends 'pool' | 'database'> = (url: string) => Promise<
  Readonly<Record<Name, PoolOwner>> & {
    /** Rejects once the connections are closed. */
    works(): Promise<unknown>;
    close(): Promise<unknown>;
  }
>;

/** A library object whose connections a store cannot use. */
export type OpenOther = (url: string) => Promise<{
  readonly pool: unknown;
  /** The connection settings that it reports. */
  readonly connection?: string | Readonly<Record<string, unknown>>;
  close(): Promise<unknown>;
}>;
