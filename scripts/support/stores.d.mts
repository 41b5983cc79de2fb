import type { LockStore } from '../../lib/index.js';

export interface StoreEntry {
  readonly variants: { readonly base?: readonly string[]; readonly further?: readonly string[] };
}

export const STORES: Readonly<Record<string, StoreEntry>>;
export function documentedStores(
  load: (name: string) => Promise<object>,
): Promise<Pick<LockStore, 'name' | 'guarantees'>[]>;
