import { LockOptionsError } from '../../core/errors/index.js';
import type { Job } from '../../core/job.js';
import type { ResolvedLockOptions } from '../../core/options/index.js';
import type { LockMetadata } from '../decorators/lock.metadata.js';
import { isScheduled } from './job.schedule.js';

/** Which jobs and elections use which keys: two that share one by accident would keep each other from running. */
export class KeyClaims {
  readonly #users = new Map<string, { readonly by: string; readonly type: unknown; readonly shares: boolean }>();

  /** @param type the class that has the job, which may have inherited it */
  claimJob(
    type: { readonly name: string },
    method: string,
    { key, claimTemplate, givenKey, onOneInstance }: Job,
  ): void {
    this.claim(key, `${type.name}.${method}`, { type, shares: givenKey !== undefined });
    if (onOneInstance) this.claim(claimTemplate, `${type.name}.${method}`, { type });
  }

  /**
   * @param type the class, where another one of the same name is another user
   * @param shares whether others may use the key that say so too
   * @throws LockOptionsError when another one uses the key
   */
  claim(
    key: string,
    by: string,
    { type, shares = false }: { readonly type?: object; readonly shares?: boolean } = {},
  ): void {
    const other = this.#users.get(key);
    if (other !== undefined && (other.by !== by || other.type !== type) && !(other.shares && shares)) {
      throw new LockOptionsError(
        `${other.by} and ${by} both use the lock key "${key}", so one would keep the other from running. ` +
          "Give each a key of its own, as in @OnOneInstance('nightly-export').",
      );
    }
    this.#users.set(key, { by, type, shares });
  }
}

/** Why a scheduled method with a plain lock does not run once a tick, if it does not. */
export function scheduleTrap(
  method: object,
  { place }: LockMetadata,
  { wait, minHold }: ResolvedLockOptions,
): string | undefined {
  if (!isScheduled(method) || minHold > 0) return undefined;
  const why =
    wait > 0
      ? 'each instance waits for its turn, then runs the job again'
      : 'instances that come late run the job again';
  return `${place} is scheduled: ${why}. For one run a tick use @OnOneInstance() in its place, or set wait: 0 and minHold.`;
}
