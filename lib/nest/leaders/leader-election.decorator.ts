import 'reflect-metadata';
import type { Lock } from '../../core/engine/lock.js';
import { checkKey } from '../../core/keys/index.js';
import { readOptions, rules, type Duration, type RulesFor } from '../../core/options/index.js';

export interface LeaderElectionOptions {
  /** How long a leader that has died keeps the others waiting, where the store has leases. Default: `ttl` of the module. */
  readonly ttl?: Duration;
  /** The name of the store, where the module has several. */
  readonly store?: string;
}

/** For a provider with {@link LeaderElection}. */
export interface OnLeadershipAcquired {
  /**
   * Called when this instance becomes the leader. It leads until `lock.signal` aborts, even if this method has returned. To step down, call
   * `lock.release()` or throw. An `AbortError` after the signal has aborted is not logged.
   *
   * @param lock its fencing token is larger than that of every leader before
   */
  onLeadershipAcquired(lock: Lock): unknown;
}

/** For a provider with {@link LeaderElection}. */
export interface OnLeadershipLost {
  /**
   * Called once per term, as soon as `lock.signal` aborts. `onLeadershipAcquired()` may still be running. The next leader waits for both methods,
   * unless the lock was lost or released.
   */
  onLeadershipLost(lock: Lock): unknown;
}

export interface Election extends LeaderElectionOptions {
  readonly key: string;
}

const ELECTION = Symbol.for('nestjs-distributed-lock:election');
const RULES = {
  ttl: rules.optional(rules.duration({ min: 10 })),
  store: rules.optional(rules.storeName),
} satisfies RulesFor<LeaderElectionOptions>;

/**
 * Makes a provider a candidate: of all instances of the application one leads. It implements {@link OnLeadershipAcquired},
 * {@link OnLeadershipLost} or both. Candidates queue in the store, so that the next one leads as soon as a leader steps down.
 *
 * @param key the name of the election. It is the key of a lock: use another one for other locks
 * @throws LockKeyError, LockOptionsError when the class is defined
 * @example
 * ```ts
 * @Injectable()
 * @LeaderElection('price-feed')
 * export class PriceFeed implements OnLeadershipAcquired {
 *   async onLeadershipAcquired(lock: Lock) {
 *     await this.consume({ signal: lock.signal });
 *   }
 * }
 * ```
 */
export function LeaderElection(key: string, options: LeaderElectionOptions = {}): ClassDecorator {
  const checked = checkKey(key, '@LeaderElection()');
  const { ttl, store } = readOptions({ place: `@LeaderElection("${key}")`, example: "{ ttl: '10s' }" }, RULES, options);
  const election: Election = { key: checked, ...(ttl !== undefined && { ttl }), ...(store !== undefined && { store }) };
  return (target) => Reflect.defineMetadata(ELECTION, election, target);
}

/** The election that a class is a candidate in. */
export function electionOf(type: object): Election | undefined {
  return Reflect.getMetadata(ELECTION, type) as Election | undefined;
}
