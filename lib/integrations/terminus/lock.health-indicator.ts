import { Inject, Injectable, Logger } from '@nestjs/common';
import type { StoreName } from '../../core/engine/lock.telemetry.js';
import { codeOf } from '../../core/errors/error-code.js';
import { optionError, readOptions, rules, show, type Duration, type RulesFor } from '../../core/options/index.js';
import { LockService } from '../../lock.service.js';
import { bounded } from '../../stores/shared/bounded.js';

export interface LockHealthOptions {
  /** The one store to ask, by its name in the module. Default: all of them. */
  readonly store?: string;
  /** How long each store has to answer. From 1 ms; default 1 s. */
  readonly timeout?: Duration;
}

export interface LockStoreHealth {
  readonly status: 'up' | 'down';
  /** What the store is: `redis`. */
  readonly backend: string;
  /** ms. */
  readonly responseTime: number;
  /** Why it is down, as a code: `ECONNREFUSED`, `TIMEOUT`, or `UNAVAILABLE` where nothing more is known. The log says more. */
  readonly reason?: string;
}

/** `up` when every store that was asked has answered. */
export interface LockHealth {
  readonly status: 'up' | 'down';
  readonly stores: Readonly<Record<string, LockStoreHealth>>;
  /** `false` where locking is switched off, and no store was asked. */
  readonly enabled?: false;
}

const SHAPE = { place: 'pingCheck()', example: "{ store: 'default', timeout: '1s' }" };
const RULES = {
  store: rules.optional(rules.storeName),
  timeout: rules.durationOr('1s', 1),
} satisfies RulesFor<LockHealthOptions>;
type Answer = 'answered' | 'late' | { readonly error: unknown };

/** Read, and never locked. */
const KEY = 'nestjs-distributed-lock:health';

/** For `@nestjs/terminus`: `health.check([() => locks.pingCheck('locks')])` makes a round trip to each store. */
@Injectable()
export class LockHealthIndicator {
  private readonly down = new Set<string>();
  private readonly logger = new Logger('LockHealthIndicator');

  /** @internal */
  constructor(@Inject(LockService) private readonly locks: LockService) {}

  /**
   * Asks one store, or all of them at the same time. Throws for a store that is down with Terminus 10 only, which needs that.
   *
   * @param key what the result is called
   * @throws LockOptionsError for an unknown option or store
   */
  async pingCheck<Key extends string>(key: Key, options: LockHealthOptions = {}): Promise<Record<Key, LockHealth>> {
    const { stores, timeout } = this.resolve(options);
    const result = (health: LockHealth) => ({ [key]: health }) as Record<Key, LockHealth>;
    // The module then starts without its stores.
    if (!this.locks.options().enabled) return result({ status: 'up', stores: {}, enabled: false });
    const found = await Promise.all(stores.map(async (store) => [store.name, await this.ask(store, timeout)] as const));
    const status = found.every(([, health]) => health.status === 'up') ? 'up' : 'down';
    const health = result({ status, stores: Object.fromEntries(found) });
    const failure = status === 'down' ? await failureForTerminus10(key, health) : undefined;
    if (failure !== undefined) throw failure;
    return health;
  }

  private resolve(options: LockHealthOptions): { stores: readonly StoreName[]; timeout: number } {
    const { store, timeout } = readOptions(SHAPE, RULES, options);
    const all = this.locks.stores();
    const stores = store === undefined ? all : all.filter(({ name }) => name === store);
    if (stores.length > 0) return { stores, timeout };
    const known = all.map(({ name }) => `"${name}"`).join(', ');
    throw optionError(SHAPE.place, `there is no store ${show(store)}; the module has ${known}`);
  }

  private async ask({ name, backend }: StoreName, timeout: number): Promise<LockStoreHealth> {
    const since = performance.now();
    const answer = await answerOf(() => this.locks.inspect(KEY, { store: name }), timeout);
    this.log(name, answer);
    const responseTime = Math.round(performance.now() - since);
    if (answer === 'answered') return { status: 'up', backend, responseTime };
    const reason = answer === 'late' ? 'TIMEOUT' : (codeOf(answer.error) ?? 'UNAVAILABLE');
    return { status: 'down', backend, responseTime, reason };
  }

  /** Logs what must not be in a public answer, once for every change. */
  private log(store: string, answer: Answer): void {
    if (answer === 'answered') {
      if (this.down.delete(store)) this.logger.log(`The store "${store}" answers again.`);
    } else if (!this.down.has(store)) {
      this.down.add(store);
      const reason = answer === 'late' ? 'it gave no answer in time' : reasonOf(answer.error);
      this.logger.warn(`The store "${store}" is down: ${reason}`);
    }
  }
}

/** What the store itself reported. */
function reasonOf(error: unknown): string {
  const { cause = error } = error as { cause?: unknown };
  return cause instanceof Error ? cause.message : String(cause);
}

/** Whether `ask` succeeds within `timeout` ms. */
function answerOf(ask: () => Promise<unknown>, timeout: number): Promise<Answer> {
  return bounded(ask, { timeout, late: () => 'late' }).then(
    () => 'answered',
    (error: unknown) => (error === 'late' ? error : { error }),
  );
}

/** Terminus 10 reads every result as a success; later versions answer 500 to an error. @returns what to throw; nothing for later versions */
export async function failureForTerminus10(
  key: string,
  result: object,
  load: () => Promise<object> = loadTerminus,
): Promise<Error | undefined> {
  const terminus = await load();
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
