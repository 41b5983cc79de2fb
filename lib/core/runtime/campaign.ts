import { onAbort } from '../../utils/cancellation.js';
import { sleep } from '../../utils/clock.js';
import { EXCLUSIVE } from '../contract/index.js';
import type { LockCall } from '../engine/calls/lock-request.js';
import { tokenOf, type Lock } from '../engine/holding/lock.js';
import type { LockEngine } from '../engine/lock-engine.js';
import { LockLostError } from '../errors/index.js';
import { canonicalKey, checkKey } from '../keys/index.js';
import { ACQUIRE_OPTION_NAMES, resolveOptions, UNTIL_RELEASED, type AcquireOptions } from '../options/index.js';
import type { LockRuntime } from './lock-runtime.js';

/** Options for a leader's lock. An election has one leader, whose term is no part of a transaction. */
export type CampaignOptions = Omit<AcquireOptions, 'mode' | 'permits' | 'ignoreTransaction' | 'ignoreSnapshot'>;

/** `stepDown` aborts the lock's signal, but keeps the key until the work has ended. */
type TermBody<T> = (lock: Lock, stepDown: () => void) => T | Promise<T>;

const CAMPAIGN_OPTION_NAMES = ACQUIRE_OPTION_NAMES.filter(
  (name) => !['mode', 'permits', 'ignoreTransaction', 'ignoreSnapshot'].includes(name),
);

/** The module's defaults are meant for short locks. */
const CAMPAIGN_DEFAULTS = {
  ...UNTIL_RELEASED,
  mode: EXCLUSIVE,
  wait: Infinity,
  maxWaiters: Infinity,
  ignoreTransaction: true,
};

/** Each election costs the inspector a request per refresh. One more is kept, to show that some are omitted. */
export const MAX_LISTED_ELECTIONS = 100;

/** The participation of this process in one election. */
export class Campaign {
  readonly call: LockCall;
  readonly #engine: LockEngine;
  readonly #template: string;

  /** @throws LockKeyError, LockOptionsError */
  constructor(runtime: LockRuntime, key: string, given: CampaignOptions | undefined, callSite: string) {
    const defaults = { ...runtime.defaults, ...CAMPAIGN_DEFAULTS, template: key };
    const options = resolveOptions(defaults, given, callSite, CAMPAIGN_OPTION_NAMES);
    this.call = runtime.manualCall(checkKey(key, callSite), options, callSite);
    this.#engine = runtime.engine;
    this.#template = given?.template ?? key;
    const { elections } = runtime;
    const store = this.call.backend.name;
    if (elections.size <= MAX_LISTED_ELECTIONS) elections.getOrInsert(`${store}\n${canonicalKey(key)}`, { key, store });
  }

  /** In ms. */
  get ttl(): number {
    return this.call.backend.ttlOf(this.call.options);
  }

  /** Waits until this process leads, and runs `body` for one term. However the term ends, the lock's signal aborts. */
  async run<T>(body: TermBody<T>): Promise<T> {
    const engine = this.#engine;
    const { clock, shutdown } = engine;
    const deadline = clock.now() + this.call.options.wait;
    const [standby, wait, term] = [new AbortController(), new AbortController(), new AbortController()];
    const stepDown = (): void => term.abort(new LockLostError(this.call.keys.join(), 'the leader stepped down'));
    const subscriptions = [
      forwardAbort(this.call.signal, standby),
      forwardAbort(shutdown.begun, standby),
      forwardAbort(standby.signal, wait),
      forwardAbort(shutdown.announced, wait),
      forwardAbort(shutdown.announced, term),
    ];
    const call = { ...this.call, signal: wait.signal, bodySignal: term.signal, beforeRelease: stepDown };
    let hasLed = false as boolean;
    try {
      return await engine.run(call, (lock) => {
        // The shutdown may have begun after the grant, and with `enabled: false` there is no wait to abort.
        term.signal.throwIfAborted();
        hasLed = true;
        this.#reportTerm(lock);
        return body(lock, stepDown);
      });
    } catch (error) {
      if (hasLed || !shutdown.isDraining || error !== shutdown.announced.reason) throw error;
      // It has left the election, but goes on standing by. An application without hooks expects no rejection, and an
      // unhandled one would end the process under its other calls.
      await sleep(clock, deadline - clock.now(), { until: standby.signal });
      throw standby.signal.aborted ? standby.signal.reason : error;
    } finally {
      for (const unsubscribe of subscriptions) unsubscribe?.();
    }
  }

  #reportTerm(lock: Lock): void {
    const { clock, events } = this.#engine;
    const { key, store } = lock;
    const about = { key, store, template: this.#template, fencingToken: tokenOf(lock) };
    const since = clock.now();
    onAbort(lock.signal, () => events.emit('leadershipLost', { ...about, led: clock.now() - since, lost: !lock.held }));
    events.emit('leadershipAcquired', about);
  }
}

/** Unlike `AbortSignal.any()`, this can be undone, so a long-lived source does not accumulate past terms. */
function forwardAbort(source: LockCall['signal'], target: AbortController): (() => void) | undefined {
  if (source?.aborted) target.abort(source.reason);
  return source && onAbort(source, () => target.abort(source.reason));
}
