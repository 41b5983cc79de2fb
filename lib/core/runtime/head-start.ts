import { sleep } from '../../utils/clock.js';
import { ForgetfulMap } from '../../utils/forgetful-map.js';
import type { Backend } from '../engine/backend/backend.js';
import { checkedInspect } from '../engine/backend/reply-validation.js';
import type { LockEngine } from '../engine/lock-engine.js';
import type { JobSettings } from '../jobs/job.js';
import { claimKey, intervalTick, type Tick } from '../jobs/tick.js';
import { MAX_REMEMBERED_JOBS } from './job-run.js';

/** `started`: a worker or a script, which cannot be told apart. `starting` includes a start-up that has failed. */
export type InstanceState = 'listening' | 'started' | 'starting';

/** How long an instance leaves a tick to the others, in ms. The gaps exceed the usual difference between two clocks. */
const HEAD_START_MS = { listening: 0, ranLastTick: 50, started: 400, starting: 800 };

/**
 * Leaves ticks to the instances that are least likely to exit during a run. A worker keeps the jobs that nobody else
 * has taken, so only its first tick is noticeably late.
 */
export class HeadStart {
  /** Set by the Nest module. */
  state: () => InstanceState = () => 'listening';
  readonly #ranLastTick = new ForgetfulMap<string, boolean>(MAX_REMEMBERED_JOBS);

  constructor(
    private readonly engine: LockEngine,
    private readonly wallClock: () => number,
  ) {}

  /**
   * Waits until the others have had their chance, or a shutdown begins.
   *
   * @param tick the tick that has just fired, if that is what is due
   * @returns whether it has waited
   */
  async give(backend: Backend, { key, onOneInstance }: JobSettings, tick?: Tick): Promise<boolean> {
    const state = this.state();
    const { reach } = backend.store.guarantees;
    if (state === 'listening' || reach === 'thread' || reach === 'process') return false;
    const rank = state === 'started' && this.#ranLastTick.get(key) ? 'ranLastTick' : state;
    const now = this.wallClock();
    let start = tick === undefined || tick.window > 0 ? now : Math.min(tick.time, now);
    // The timer of an interval fires anywhere in its period, so the instance that has the job may be later than this.
    if (tick !== undefined && tick.window > 0 && rank !== 'ranLastTick') {
      const previous = claimKey(key, intervalTick(tick.time - tick.window / 2, tick.window));
      // A store that fails is reported by the claim.
      if (await checkedInspect(backend.store, previous).catch(() => false)) start = tick.time + tick.window;
    }
    const delay = start + Math.min(HEAD_START_MS[rank], (onOneInstance?.maxDelay ?? 0) / 2) - this.wallClock();
    if (delay > 0) await sleep(this.engine.clock, delay, { until: this.engine.shutdownAnnounced });
    return delay > 0;
  }

  record({ key }: JobSettings, hasRun: boolean): void {
    this.#ranLastTick.set(key, hasRun && this.state() === 'started');
  }
}
