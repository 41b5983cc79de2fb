import type { LoggerService } from '@nestjs/common';
import { escapingLogger } from './core/escaping-logger.js';
import { requireOptions, rules } from './core/options/index.js';
import type { LockRuntime } from './core/runtime/lock-runtime.js';
import { resolveModuleOptions, type LockModuleOptions } from './lock-module-options.js';
import { participantOf, startRuntime } from './lock-startup.js';
import { LockService } from './lock.service.js';
import { Shutdown } from './nest/shutdown.js';

const CALL_SITE = 'createLockService()';
const loggerRule = rules.having<LoggerService>('false, or a logger such as console', 'log', 'warn', 'error');

/**
 * The options of {@link createLockService}: those of `LockModule.forRoot()`, except for `abortOnDisconnect` and
 * `instrument`. It wraps no driver or ORM.
 */
export interface StandaloneLockOptions extends Omit<LockModuleOptions, 'abortOnDisconnect' | 'instrument'> {
  /** The logger for lost locks, outages and store warnings, or `false` for none. Default: Nest's `Logger`. */
  readonly logger?: LoggerService | false;
}

/** A {@link LockService} that its creator must close. */
export interface StandaloneLockService extends LockService, AsyncDisposable {
  /**
   * Waits up to `shutdownTimeout` for the calls in progress, releases the remaining locks, and closes the stores.
   * Clients and pools that you passed in stay open. Idempotent.
   */
  close(): Promise<void>;
}

/**
 * Creates a {@link LockService} without a Nest application, for migrations and scripts, and opens its stores. Close it
 * with `await using` or `close()`. Decorators do not use it: they require `LockModule`.
 *
 * @throws LockStoreError if a store cannot be opened within `startupTimeout`, unless `lazyConnect` is set
 */
export async function createLockService(options: StandaloneLockOptions): Promise<StandaloneLockService> {
  requireOptions(options, CALL_SITE, '{ store: redisStore({ … }) }');
  const { logger: given, ...moduleOptions } = options;
  const logger =
    given !== false && escapingLogger(given === undefined ? 'LockService' : loggerRule(given, 'logger', CALL_SITE));
  const resolved = resolveModuleOptions({ ...moduleOptions, instrument: false }, CALL_SITE);
  const runtime = await startRuntime(resolved, logger);
  const shutdown = new Shutdown(logger);
  shutdown.join(participantOf(runtime, resolved, logger, CALL_SITE));
  return new ClosableLockService(runtime, shutdown);
}

class ClosableLockService extends LockService implements StandaloneLockService {
  readonly #shutdown: Shutdown;
  #closing: Promise<void> | undefined;

  constructor(runtime: LockRuntime, shutdown: Shutdown) {
    super(runtime);
    this.#shutdown = shutdown;
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#shutdown.close());
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
