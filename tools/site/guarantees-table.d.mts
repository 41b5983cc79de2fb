import type { LockStore } from '../../lib/index.js';

type Named = Pick<LockStore, 'name' | 'guarantees'>;

export function guaranteesTable(stores: readonly Named[], language?: 'en' | 'zh'): string;
export function withGuarantees(text: string, table: string): string;
