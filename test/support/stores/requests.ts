import { randomBytes } from 'node:crypto';
import type { AcquireRequest, LockStore, QueueStatus, StoreHold } from '../../../lib/core/contract/index.js';

/** In ms: longer than any test. With this ttl, poll interval and reservation ttl, only a message can wake a waiter. */
export const NEVER = 600_000;

export function newOwner(): string {
  return randomBytes(16).toString('hex');
}

export interface TestRequest extends AcquireRequest {
  readonly statuses: QueueStatus[];
}

/** Returns a request as the engine would make it. */
export function request(key: string, changes: Partial<AcquireRequest> = {}): TestRequest {
  const statuses: QueueStatus[] = [];
  return {
    key,
    owner: newOwner(),
    label: 'host:1',
    mode: { kind: 'exclusive', limit: 1 },
    ttl: 10_000,
    wait: false,
    signal: new AbortController().signal,
    onStatus: (status) => statuses.push(status),
    ...changes,
    statuses,
  };
}

/** Acquires the key, and rejects if it is held. */
export async function take(store: LockStore, key: string, changes: Partial<AcquireRequest> = {}): Promise<StoreHold> {
  const result = await store.acquire(request(key, changes));
  if (!result.acquired) throw new Error(`"${key}" is held by ${result.holder?.label ?? 'somebody'}`);
  return result.hold;
}
