import type { LockStore } from '../../lib/index.js';

export function documentedStores(
  load: (name: string) => Promise<object>,
): Promise<Pick<LockStore, 'name' | 'guarantees'>[]>;
