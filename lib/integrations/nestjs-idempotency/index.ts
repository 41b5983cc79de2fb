import { hash } from 'node:crypto';
import type { FactoryProvider, OnApplicationShutdown, Type } from '@nestjs/common';
import { systemClock, type RecordStore } from '../../core/contract/index.js';
import { NamedStore } from '../../core/engine/backend/named-store.js';
import { DEFAULT_STARTUP_TIMEOUT, openStores } from '../../core/engine/backend/open-stores.js';
import { ownerToken } from '../../core/engine/backend/owner-token.js';
import { IdempotencyNotReplayableError } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { MAX_KEY_LENGTH } from '../../core/keys/index.js';
import { outageReporter, type ReportOutage } from '../../idempotency/records/outage-reporter.js';
import { startupLog } from '../../nest/event-reporting.js';
import { unknownFormat } from '../../utils/serialization/deserialize.js';

/** The part of `IdempotencyStorage` that this package uses. */
interface RecordSourceRegistry {
  /** The real method would not match `RecordStore`: its `response` is typed, and ours is `unknown`. */
  registerSource(source: object): void;
}

/**
 * Creates a provider that registers a record store with `@nestjs/idempotency`. It opens the store at start-up, with
 * retries for up to 30 s, and closes it at shutdown. Keys can have any length: one above 2,048 characters is stored as
 * its start and its SHA-256.
 *
 * @param storage the class `IdempotencyStorage` of `@nestjs/idempotency`
 * @experimental It is tested against that package's store contract only, and can change in any release.
 */
export function provideIdempotencyStore(
  storage: Type<RecordSourceRegistry>,
  records: RecordStore,
): FactoryProvider<OnApplicationShutdown> {
  return {
    provide: Symbol('nestjs-distributed-lock:nestjs-idempotency'),
    inject: [storage],
    useFactory: async (registry: RecordSourceRegistry) => {
      const logger = escapingLogger('IdempotencyStore');
      const backend = new NamedStore('default', records, (warning) => logger.warn(warning));
      registry.registerSource(withAnyKey(nonReentrant(backend.store, outageReporter(logger))));
      try {
        await openStores([backend], { timeout: DEFAULT_STARTUP_TIMEOUT, log: startupLog(logger) }, systemClock);
      } catch (error) {
        await backend.close();
        throw error;
      }
      // The store itself is not the provider: its #private members would throw behind an instrument's Proxy.
      return { onApplicationShutdown: () => backend.close() };
    },
  };
}

function withAnyKey(records: RecordStore): RecordStore {
  return {
    ...records,
    acquire: (key, ...rest) => records.acquire(recordName(key), ...rest),
    extend: (key, ...rest) => records.extend(recordName(key), ...rest),
    complete: (key, ...rest) => records.complete(recordName(key), ...rest),
    release: (key, ...rest) => records.release(recordName(key), ...rest),
  };
}

/**
 * Hashes a key that is too long or has no UTF-8 form. Such a name is longer than any unhashed key, so the two cannot
 * collide.
 */
function recordName(key: string): string {
  if (key.length <= MAX_KEY_LENGTH && key.isWellFormed()) return key;
  const start = key.slice(0, MAX_KEY_LENGTH).toWellFormed().padEnd(MAX_KEY_LENGTH);
  return start + hash('sha256', Buffer.from(key, 'utf16le'));
}

/** A `RecordStore` grants a repeated `acquire()` by the same owner, but `@nestjs/idempotency` expects `in-flight`. */
function nonReentrant(records: RecordStore, reportOutage: ReportOutage): RecordStore {
  const requested = new Set<string>();
  const acquire: RecordStore['acquire'] = async (key, ...rest) => {
    const found = await records
      .acquire(key, ...rest)
      .catch((error: unknown) => Promise.reject(reportOutage(records, key, error)));
    // That package would replay it as an empty response.
    if (found.state === 'completed' && found.response === undefined)
      throw new IdempotencyNotReplayableError(key, unknownFormat().message);
    // Its contract has no takeover.
    return found.state === 'acquired' ? { state: 'acquired' } : found;
  };
  const idOf = (key: string, owner: string): string => JSON.stringify([key, owner]);
  return {
    name: records.name,
    open: () => records.open(),
    close: () => records.close(),
    async acquire(key, owner, fingerprint, lockTtl) {
      const id = idOf(key, owner);
      if (requested.has(id)) {
        // Only the store knows whether the lease has expired, and it reveals that only to a different owner.
        const observer = ownerToken();
        const found = await acquire(key, observer, fingerprint, lockTtl);
        if (found.state !== 'acquired') return found;
        await records.release(key, observer);
      }
      requested.add(id);
      let found;
      try {
        found = await acquire(key, owner, fingerprint, lockTtl);
        return found;
      } finally {
        if (found?.state !== 'acquired') requested.delete(id);
      }
    },
    extend: (key, owner, lockTtl) => records.extend(key, owner, lockTtl),
    complete: (key, owner, response, ttl) =>
      records.complete(key, owner, response, ttl).finally(() => requested.delete(idOf(key, owner))),
    release: (key, owner) => records.release(key, owner).finally(() => requested.delete(idOf(key, owner))),
  };
}
