import type { Backend } from '../../core/engine/backend/backend.js';
import { marksOf } from '../../core/engine/backend/claim-owner.js';
import { checkedInspect } from '../../core/engine/backend/reply-validation.js';
import type { ClaimRequest, ClaimResult } from '../../core/engine/claims.js';
import type { LockEngine } from '../../core/engine/lock-engine.js';
import { sleep } from '../../utils/clock.js';
import { ForgetfulMap } from '../../utils/forgetful-map.js';
import { intervalTick, type Tick } from '../timetable/tick.js';
import { claimKey, claimTtl } from './claim.js';
import { MAX_REMEMBERED_JOBS } from './job-run.js';
import type { ClaimedJob, DurableJob } from './job-settings.js';

/** `started`: a worker or a script, which cannot be told apart. `starting` includes a start-up that has failed. */
export type InstanceState = 'listening' | 'started' | 'starting';

/** How long an instance leaves a tick to the others, in ms. The gaps exceed the usual difference between two clocks. */
const HEAD_START_MS = { listening: 0, ranLastTick: 50, started: 400, starting: 800, draining: 1_200 };

/**
 * Leaves ticks to the instances that are least likely to exit during a run. A worker keeps the jobs that nobody else
 * has taken, so only its first tick is noticeably late.
 */
export class HeadStart {
  /** Set by the Nest module. */
  state: () => InstanceState = () => 'listening';
  readonly #createdAt: number;
  readonly #ranLastTick = new ForgetfulMap<string, boolean>(MAX_REMEMBERED_JOBS);

  constructor(
    private readonly engine: LockEngine,
    private readonly wallClock: () => number,
  ) {
    this.#createdAt = engine.clock.now();
  }

  /**
   * Waits until the preferred instances have had their chance.
   *
   * @param tick set if it has just fired
   * @returns `left` if a shutdown has ended the wait for a server, which is to run the tick
   */
  async give(backend: Backend, job: ClaimedJob, tick?: Tick): Promise<'none' | 'given' | 'left'> {
    const { clock, shutdown } = this.engine;
    const state = shutdown.isDraining ? 'draining' : this.state();
    if (state !== 'draining' && !this.isStandby(backend)) return 'none';
    const rank = state === 'started' && this.#ranLastTick.get(job.key) ? 'ranLastTick' : state;
    const headStart = Math.min(HEAD_START_MS[rank], job.onOneInstance.maxDelay / 2);
    const now = this.wallClock();
    if (tick !== undefined && tick.window > 0 && (await this.#hasServer(backend, job, tick))) {
      // The server's timer can fire anywhere in the period.
      await sleep(clock, tick.time + tick.window + headStart - this.wallClock(), { until: shutdown.announced });
      return shutdown.announced.aborted ? 'left' : 'given';
    }
    const start = tick === undefined || tick.window > 0 ? now : Math.min(tick.time, now);
    const delay = start + headStart - this.wallClock();
    if (delay <= 0) return 'none';
    await sleep(clock, delay);
    return 'given';
  }

  /**
   * Returns how much longer this process leaves a job to the HTTP servers, in ms. A new process without HTTP may be a
   * migration script, which would exit during the run. The limit of half of `catchUp` keeps new ticks from expiring.
   */
  timeLeftToServers(backend: Backend, { onOneInstance, durable }: DurableJob): number {
    if (this.state() !== 'started' || !this.isStandby(backend)) return 0;
    const duration = Math.min(onOneInstance.maxDelay, (durable.catchUp ?? Infinity) / 2);
    return Math.max(0, this.#createdAt + duration - this.engine.clock.now());
  }

  /** Claims a tick. The marks of an interval's claim tell the standbys whether a server has the job. */
  async claim(
    backend: Backend,
    job: ClaimedJob,
    tick: Tick,
    limits: Pick<ClaimRequest, 'isOverdue' | 'isInterrupted'>,
  ): Promise<ClaimResult> {
    const { claims } = this.engine;
    const key = claimKey(job.key, tick);
    const ttl = claimTtl(tick, job.onOneInstance, this.wallClock());
    const marks = { isDurable: job.durable !== undefined, isStandby: tick.window > 0 && this.isStandby(backend) };
    const claim = await claims.claim(backend, { ...limits, key, template: job.template, ttl, marks });
    // If this fails, the next period marks its claim.
    if (!claim.won && claim.marks.isStandby && !marks.isStandby)
      await claims.mark(backend, key, { isStandby: false }, ttl).catch(() => undefined);
    return claim;
  }

  record({ key }: ClaimedJob, hasRun: boolean): void {
    this.#ranLastTick.set(key, hasRun && this.state() === 'started');
  }

  isStandby({ store }: Backend): boolean {
    return this.state() !== 'listening' && !['thread', 'process'].includes(store.guarantees.reach);
  }

  /** Whether a server has asked for the previous period of an interval. */
  async #hasServer({ store }: Backend, { key }: ClaimedJob, { time, window }: Tick): Promise<boolean> {
    const previous = claimKey(key, intervalTick(time - window / 2, window));
    // A store that fails is reported by the claim.
    const claim = await checkedInspect(store, previous).catch(() => undefined);
    return claim !== undefined && !marksOf(claim.owner).isStandby;
  }
}
