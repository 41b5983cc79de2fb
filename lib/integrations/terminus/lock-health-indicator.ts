import { Inject, Injectable } from '@nestjs/common';
import { bounded } from '../../core/deadline.js';
import type { StoreName } from '../../core/engine/reporting/lock-telemetry.js';
import { codeOf, detailOf } from '../../core/errors/index.js';
import { escapingLogger } from '../../core/escaping-logger.js';
import { optionError, readOptions, rules, type Duration, type RulesFor } from '../../core/options/index.js';
import { LockService } from '../../lock.service.js';
import { show } from '../../utils/show.js';

export interface LockHealthOptions {
  /** The name of the store to check. Default: all stores. */
  readonly store?: string;
  /** The time that each store has to respond. Raise it together with the store's `commandTimeout`. Default 1 s. */
  readonly timeout?: Duration;
}

export interface LockStoreHealth {
  readonly status: 'up' | 'down';
  /** The type of the store, such as `redis`. */
  readonly backend: string;
  /** The duration of the check in milliseconds. */
  readonly responseTime: number;
  /** The error code if the store is down, such as `ECONNREFUSED`, `TIMEOUT` or `UNAVAILABLE`. */
  readonly reason?: string;
}

/** The result of a health check. The status is `up` if every checked store responded. */
export interface LockHealth {
  readonly status: 'up' | 'down';
  readonly stores: Readonly<Record<string, LockStoreHealth>>;
  /** `false` if locking is disabled, in which case no store was checked. */
  readonly enabled?: false;
}

const SHAPE = { callSite: 'pingCheck()', example: "{ store: 'default', timeout: '1s' }" };
const RULES = {
  store: rules.optional(rules.storeName),
  timeout: rules.durationOr('1s', 1),
} satisfies RulesFor<LockHealthOptions>;
type PingResult = 'ok' | 'timeout' | { readonly error: unknown };

const KEY = 'nestjs-distributed-lock:health';

/** A health indicator for `@nestjs/terminus` that reads from each lock store. */
@Injectable()
export class LockHealthIndicator {
  private readonly down = new Set<string>();
  private readonly logger = escapingLogger('LockHealthIndicator');

  /** @internal */
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  /**
   * Checks one store, or all stores concurrently. It only reads from the lock stores, so it stays `up` when one refuses
   * writes, as a full Redis does, or when the record store is down. With Terminus 10, a failed check throws a
   * `HealthCheckError`.
   *
   * @param key the name of the result in the health report
   * @throws LockOptionsError for an unknown option or store
   */
  async pingCheck<Key extends string>(key: Key, options: LockHealthOptions = {}): Promise<Record<Key, LockHealth>> {
    const { store: name, timeout } = readOptions(SHAPE, RULES, options);
    const result = (health: LockHealth) => ({ [key]: health }) as Record<Key, LockHealth>;
    // With locking disabled, the module does not open its stores.
    if (!this.locks.runtime.defaults.enabled) return result({ status: 'up', stores: {}, enabled: false });
    const found = await Promise.all(
      this.storesOf(name).map(async (store) => [store.name, await this.check(store, timeout)] as const),
    );
    const status = found.every(([, health]) => health.status === 'up') ? 'up' : 'down';
    const health = result({ status, stores: Object.fromEntries(found) });
    const failure = status === 'down' ? failureForTerminus10(await loadTerminus(), key, health) : undefined;
    if (failure !== undefined) throw failure;
    return health;
  }

  private storesOf(store: string | undefined): readonly StoreName[] {
    const all = this.locks.runtime.engine.stores;
    const stores = store === undefined ? all : all.filter(({ name }) => name === store);
    if (stores.length > 0) return stores;
    const known = all.map(({ name }) => `"${name}"`).join(', ');
    throw optionError(SHAPE.callSite, `there is no store ${show(store)}; the module has ${known}`);
  }

  private async check({ name, backend }: StoreName, timeout: number): Promise<LockStoreHealth> {
    const since = performance.now();
    const result = await ping(() => this.locks.inspect(KEY, { store: name }), timeout);
    this.log(name, result);
    const responseTime = Math.round(performance.now() - since);
    if (result === 'ok') return { status: 'up', backend, responseTime };
    const reason = result === 'timeout' ? 'TIMEOUT' : (codeOf(result.error) ?? 'UNAVAILABLE');
    return { status: 'down', backend, responseTime, reason };
  }

  /** Logs each change of status, with the error details that the public health response omits. */
  private log(store: string, result: PingResult): void {
    if (result === 'ok') {
      if (this.down.delete(store)) this.logger.log(`The store "${store}" is up again.`);
    } else if (!this.down.has(store)) {
      this.down.add(store);
      const reason = result === 'timeout' ? 'the health check timed out' : reasonOf(result.error);
      this.logger.warn(`The store "${store}" is down: ${reason}`);
    }
  }
}

function reasonOf(error: unknown): string {
  const { cause = error } = error as { cause?: unknown };
  return detailOf(cause);
}

function ping(request: () => Promise<unknown>, timeout: number): Promise<PingResult> {
  return bounded(request, { timeout, late: () => 'timeout' }).then(
    () => 'ok',
    (error: unknown) => (error === 'timeout' ? error : { error }),
  );
}

/** Terminus 10 treats any returned result as healthy. Later versions respond to a thrown error with 500. */
export function failureForTerminus10(terminus: object, key: string, result: object): Error | undefined {
  if (!('HealthCheckError' in terminus) || 'HealthIndicatorService' in terminus) return undefined;
  const { HealthCheckError } = terminus as { HealthCheckError: new (message: string, causes: object) => Error };
  return new HealthCheckError(`${key} is down`, result);
}

/** The `try` lets a bundler continue without a missing package. */
async function loadTerminus(): Promise<object> {
  try {
    return await import('@nestjs/terminus');
  } catch {
    return {};
  }
}
