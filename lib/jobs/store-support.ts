import type { LockStore } from '../core/contract/index.js';
import type { Backend } from '../core/engine/backend/backend.js';
import type { LockEngine } from '../core/engine/lock-engine.js';
import { isLockError } from '../core/errors/index.js';
import { optionError, type ResolvedLockOptions } from '../core/options/index.js';
import { BEFORE_CHANGING_STORE } from '../utils/pages.js';
import type { JobSettings } from './claims/job-settings.js';

export function keepsCursors(store: LockStore): boolean {
  return store.transfer !== undefined && !store.isVolatile;
}

export function requireJobSupport(
  { name, store }: { readonly name: string; readonly store: LockStore },
  { guarantee }: Pick<ResolvedLockOptions, 'guarantee'>,
  job: Pick<JobSettings, 'name' | 'durable'>,
): void {
  // With 'correctness', the module refuses Redis and SQL stores, and a job cannot override the guarantee.
  const firstStep =
    guarantee === 'correctness' ? "move guarantee: 'correctness' from the module to the locks that need it, and " : '';
  if (job.durable !== undefined && !keepsCursors(store)) {
    throw optionError(
      job.name,
      `catchUp and retries need a store that keeps a job's progress through restarts, which "${name}" (${store.name}) does not. ` +
        `Remove them, or ${firstStep}set the job's store to Redis, PostgreSQL, MySQL, MongoDB or SQLite. ${BEFORE_CHANGING_STORE}`,
    );
  }
  if (store.guarantees.expiry !== 'session' || store.allowDataLoss) return;
  throw optionError(
    job.name,
    `the store "${name}" (${store.name}) deletes the claim of a tick when its instance stops or disconnects, so one whose clock is behind ` +
      `can run that tick again. To accept that, pass allowDataLoss: true to ${store.name}Store(). Otherwise ${firstStep}` +
      `set the job's store to one with leases, such as redisStore() or postgresStore(). ${BEFORE_CHANGING_STORE}`,
  );
}

const checkedStores = new WeakSet<Backend>();

/**
 * Rejects with `LockOptionsError` if a crash of the server would lose the progress of durable jobs, unless that is
 * accepted. It checks once for each store, or again if the server did not reply.
 */
export function checkDurability({ events }: LockEngine, backend: Backend): Promise<void> | undefined {
  if (checkedStores.has(backend)) return undefined;
  checkedStores.add(backend);
  const check = async (): Promise<void> => {
    if (!backend.isOpen) await backend.open();
    for (const warning of (await backend.store.checkDurability?.()) ?? [])
      events.emit('storeWarning', { store: backend.name, warning });
  };
  return check().catch((error: unknown) => {
    if (backend.isOpen && isLockError(error, 'LOCK_OPTIONS')) throw error;
    checkedStores.delete(backend);
  });
}
