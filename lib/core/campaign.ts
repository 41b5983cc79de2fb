import { tokenOf } from './engine/lock-handle.js';
import type { LockEngine } from './engine/lock.engine.js';
import type { LockBody } from './engine/lock.js';
import { checkKey } from './keys/index.js';
import type { LockRuntime } from './lock.runtime.js';
import { ACQUIRE_OPTION_NAMES, UNTIL_RELEASED, type AcquireOptions } from './options/index.js';

/** The options of a leader's lock: all but the mode, since only one can lead. */
export type CampaignOptions = Omit<AcquireOptions, 'mode' | 'permits'>;

const CAMPAIGN_OPTION_NAMES = ACQUIRE_OPTION_NAMES.filter((name) => name !== 'mode' && name !== 'permits');

/** Waits until this process leads, and runs `body` for one term. */
export async function campaign<T>(
  runtime: LockRuntime,
  key: string,
  given: CampaignOptions | undefined,
  body: LockBody<T>,
): Promise<T> {
  const place = 'campaign()';
  const { engine } = runtime;
  const options = { ...UNTIL_RELEASED, template: key, ...given, wait: given?.wait ?? Infinity };
  runtime.resolve(options, place, CAMPAIGN_OPTION_NAMES);
  return runtime.withLock(checkKey(key, place), options, leaderBody(engine, body), { bodySignal: engine.shuttingDown });
}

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
