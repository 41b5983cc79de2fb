import { Logger, type LoggerService } from '@nestjs/common';
import { GracePeriod, untilFinished } from './core/engine/calls/grace-period.js';
import { requireOptions, rules } from './core/options/index.js';
import type { LockRuntime } from './core/runtime/lock-runtime.js';
import { resolveModuleOptions, type LockModuleOptions } from './lock-module-options.js';
import { closeRuntime, startRuntime } from './lock-startup.js';
import { LockService } from './lock.service.js';

const CALL_SITE = 'createLockService()';
const loggerRule = rules.having<LoggerService>('false, or a logger such as console', 'log', 'warn', 'error');

/** The options of {@link createLockService}: those of `LockModule.forRoot()`, except for `abortOnDisconnect`. */
export interface StandaloneLockOptions extends Omit<LockModuleOptions, 'abortOnDisconnect'> {
  /** The logger for lost locks, outages and store warnings, or `false` for none. Default: Nest's `Logger`. */
  readonly logger?: LoggerService | false;
}

/** A {@link LockService} that its creator must close. */
export interface StandaloneLockService extends LockService, AsyncDisposable {
  /**
   * Waits up to `shutdownTimeout` for the calls in progress. Then refuses calls, releases the remaining locks, and
   * closes the stores. Clients and pools that were passed to a store stay open. Idempotent. `await using` calls it at
   * the end of the block.
   */
  close(): Promise<void>;
}

/**
 * Creates a {@link LockService} without a Nest application, for migrations and scripts, and opens its stores.
 *
 * Decorators do not use this service: they require `LockModule`.
 *
 * @throws LockOptionsError if an option is invalid
 * @throws LockStoreError if a store cannot be opened within `startupTimeout`, unless `lazyConnect` is set
 * @example
 * ```ts
 * await using locks = await createLockService({ store: redisStore({ url }) });
 * await locks.withLock('migrations', { wait: '5m' }, () => migrate());
 * ```
 */
export async function createLockService(options: StandaloneLockOptions): Promise<StandaloneLockService> {
  requireOptions(options, CALL_SITE, '{ store: redisStore({ … }) }');
  const { logger: given = new Logger('LockService'), ...moduleOptions } = options;
  const logger = given !== false && loggerRule(given, 'logger', CALL_SITE);
  const resolved = resolveModuleOptions(moduleOptions, CALL_SITE);
  return new ClosableLockService(await startRuntime(resolved, logger), resolved.shutdownTimeout, logger);
}

class ClosableLockService extends LockService implements StandaloneLockService {
  readonly #shutdownTimeout: number;
  readonly #logger: LoggerService | false;
  #closing: Promise<void> | undefined;

  constructor(runtime: LockRuntime, shutdownTimeout: number, logger: LoggerService | false) {
    super(runtime);
    this.#shutdownTimeout = shutdownTimeout;
    this.#logger = logger;
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    const { engine } = this.runtime;
    // The wait in engine.close() would not end under a test's fake timers.
    await untilFinished([GracePeriod.idle([engine.shutdown.begin(this.#shutdownTimeout)])]);
    await closeRuntime(this.runtime, this.#logger, 'createLockService()');
  }
}
