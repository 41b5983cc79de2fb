import { LockOptionsError } from '../../core/errors/index.js';
import type { Job } from '../../core/job.js';
import type { ResolvedLockOptions } from '../../core/options/index.js';
import type { LockMetadata } from '../metadata/lock.metadata.js';
import { isScheduled } from './job.schedule.js';

/** Detects jobs and elections that use the same key by accident, and would therefore block each other. */
export class KeyClaims {
  readonly #users = new Map<string, { readonly by: string; readonly type: unknown; readonly shares: boolean }>();

  /** @param type the class that declares or inherits the job */
  claimJob(
    type: { readonly name: string },
    method: string,
    { key, claimTemplate, givenKey, onOneInstance }: Job,
  ): void {
    this.claim(key, `${type.name}.${method}`, { type, shares: givenKey !== undefined });
    if (onOneInstance) this.claim(claimTemplate, `${type.name}.${method}`, { type });
  }

  /**
   * Records that `by` uses `key`.
   *
   * @param type the class, which distinguishes two classes of the same name
   * @param shares whether the key may be shared with other users that also set this flag
   * @throws LockOptionsError if the key is already in use
   */
  claim(
    key: string,
    by: string,
    { type, shares = false }: { readonly type?: object; readonly shares?: boolean } = {},
  ): void {
    const other = this.#users.get(key);
    if (other !== undefined && (other.by !== by || other.type !== type) && !(other.shares && shares)) {
      throw new LockOptionsError(
        `${other.by} and ${by} both use the lock key "${key}", so one would block the other. ` +
          "Give each its own key, as in @OnOneInstance('nightly-export').",
      );
    }
    this.#users.set(key, { by, type, shares });
  }
}

/** Returns a warning if a scheduled method has a plain lock that lets it run more than once per tick. */
export function scheduledLockWarning(
  method: object,
  { place }: LockMetadata,
  { wait, minHold }: ResolvedLockOptions,
): string | undefined {
  if (!isScheduled(method) || minHold > 0) return undefined;
  const why =
    wait > 0
      ? 'each instance waits for its turn, then runs the job again'
      : 'instances that start late run the job again';
  return `${place} is scheduled: ${why}. For one run per tick, use @OnOneInstance() instead, or set wait: 0 and minHold.`;
}
