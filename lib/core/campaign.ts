import { tokenOf } from './engine/lock-handle.js';
import type { LockEngine } from './engine/lock.engine.js';
import type { LockBody } from './engine/lock.js';
import { ACQUIRE_OPTION_NAMES, type AcquireOptions } from './options/index.js';

/** The options of a leader's lock: all but the mode, since only one can lead. */
export type CampaignOptions = Omit<AcquireOptions, 'mode' | 'permits'>;

export const CAMPAIGN_OPTION_NAMES = ACQUIRE_OPTION_NAMES.filter((name) => name !== 'mode' && name !== 'permits');

/** Wraps a leader's body to report the start and the end of its term. */
export function leaderBody<T>(engine: LockEngine, body: LockBody<T>): LockBody<T> {
  return async (lock) => {
    // With `enabled: false` nothing else refuses it, and a candidate would campaign for ever.
    engine.shuttingDown.throwIfAborted();
    const { key, store } = lock;
    const about = { key, store, template: key, fencingToken: tokenOf(lock) };
    const since = engine.clock.now();
    engine.events.emit('leadershipAcquired', about);
    try {
      return await body(lock);
    } finally {
      engine.events.emit('leadershipLost', { ...about, led: engine.clock.now() - since, lost: !lock.held });
    }
  };
}
