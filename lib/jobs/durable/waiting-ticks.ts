import { claimKey, claimTtl, deadlineOf } from '../claims/claim.js';
import { tickAt, type Tick } from '../timetable/tick.js';
import { isUnfinished, type Cursor } from './cursor.js';
import { durableClaim, inspectClaim, type Claimant } from './durable-claims.js';
import type { DurableProgress } from './durable-progress.js';
import { catchesUp, nextStep, type Step } from './next-step.js';

const WAITING_CLAIM_TTL_MS = 30 * 86_400_000;

/**
 * Finds the ticks that one call must run. With `catchUp`, it claims each tick of the schedule. Without it, only a tick
 * that was claimed in time is due, and the claim of one that has to wait is extended, so that other instances see it.
 */
export class WaitingTicks {
  /** The claimant of the call's own tick. */
  #claimant: Claimant | undefined;
  #extension: Promise<void> | undefined;
  #fired: number[] = [];

  constructor(private readonly progress: DurableProgress<unknown>) {
    const { tick } = progress.request;
    if (tick !== undefined && this.#hasCatchUp) this.#fired.push(tick.time);
  }

  get isOverdue(): boolean {
    const { context, job, request } = this.progress;
    return request.tick === undefined || context.wallClock() >= deadlineOf(request.tick, job.onOneInstance);
  }

  get plainClaimant(): Claimant | undefined {
    return this.#claimant?.isDurable ? undefined : this.#claimant;
  }

  /** Whether an instance that has started a later tick must have run the call's own first. */
  get isOwnKnownToAll(): boolean {
    return this.#hasCatchUp || !this.isOverdue || this.#claimant?.isExtended === true;
  }

  get isOwnDue(): boolean {
    return this.#claimant?.isDurable ?? this.#hasCatchUp;
  }

  get #hasCatchUp(): boolean {
    return this.progress.job.durable.catchUp !== undefined;
  }

  async claimOwn(tick: Tick, cursor: Cursor, givesUp: () => boolean): Promise<boolean> {
    const { context, backend, job, request } = this.progress;
    const claimant = await durableClaim(context, backend, job, tick, givesUp, request.stop);
    // After the deadline, the key may have been free because the claim of a plain instance had expired.
    if (!this.#hasCatchUp && claimant.isDurable && this.isOverdue) return false;
    this.#claimant = claimant;
    if (!this.#hasCatchUp && claimant.isDurable) this.#fired.push(tick.time);
    if (cursor.tick < tick.time && (isUnfinished(cursor) || (cursor.next ?? Infinity) < tick.time)) this.#keepOwn();
    return claimant.hasWon;
  }

  /** Extends the claim of a tick that waits for the job's lock, and not for an earlier tick. */
  keepOwnIfLate(): void {
    const { context, job, request } = this.progress;
    if (context.wallClock() > request.horizon + job.onOneInstance.maxDelay / 2) this.#keepOwn();
  }

  /** With `catchUp`, the schedule yields all ticks after the first. */
  takeOver(earlier: WaitingTicks): void {
    const own = this.#fired;
    this.#fired = this.#hasCatchUp ? earlier.#fired.slice(0, 1) : earlier.#fired;
    this.#fired.push(...own);
  }

  async nextStep(cursor: Cursor): Promise<Step> {
    const { context, job, request } = this.progress;
    const { timetable, horizon } = request;
    while ((this.#fired[0] ?? Infinity) <= cursor.tick) this.#fired.shift();
    for (const unclaimed: number[] = []; ;) {
      const now = context.wallClock();
      const step = nextStep(cursor, { job, timetable, now, horizon, fired: this.#fired, unclaimed });
      if (step.action !== 'start') return step;
      const time = step.cursor.tick;
      if (!this.#hasCatchUp && this.#fired.includes(time)) return step;
      const claimant = await this.#claimantOf(time, cursor);
      // The request may have outlasted the tick, and with it the claim of a plain instance.
      const isInTime = time >= this.progress.oldest || (!this.#hasCatchUp && claimant?.isExtended);
      if (claimant?.isDurable && isInTime) return step;
      if (!claimant?.isDurable || !catchesUp(cursor, request)) unclaimed.push(time);
    }
  }

  /** Lets the claim of a tick that has waited expire as usual. */
  async onStarted(before: Cursor, time: number): Promise<void> {
    const { context, job, request } = this.progress;
    if (job.durable.coalesce && before.next !== undefined && before.next < time)
      this.progress.emit('jobSkipped', { scheduledAt: before.next, reason: 'coalesced' });
    await this.#extension;
    if (this.#hasCatchUp || (time === request.tick?.time && !this.#claimant?.isExtended)) return;
    await this.#mark(time, false, claimTtl(this.#tickAt(time), job.onOneInstance, context.wallClock()));
  }

  async #claimantOf(time: number, cursor: Cursor): Promise<Claimant | undefined> {
    const { context, backend, job, request, stored } = this.progress;
    const claim = () =>
      durableClaim(context, backend, job, this.#tickAt(time), () => this.progress.isStopping, request.stop);
    if (this.#hasCatchUp && time === request.tick?.time) return (this.#claimant ??= await claim());
    if (catchesUp(cursor, request) || this.#fired.includes(time)) return claim();
    return stored.persist(() => inspectClaim(backend, job.key, this.#tickAt(time)));
  }

  #keepOwn(): void {
    const claimant = this.#claimant;
    if (this.#hasCatchUp || !claimant?.isDurable || claimant.isExtended) return;
    this.#extension ??= this.#mark(this.progress.request.horizon, true, WAITING_CLAIM_TTL_MS).then((isExtended) => {
      this.#claimant = { ...claimant, isExtended };
    });
  }

  /** If this fails, the tick still runs here, unless another instance skips it. */
  #mark(time: number, isExtended: boolean, ttl: number): Promise<boolean> {
    const { context, backend, job, stored } = this.progress;
    const key = claimKey(job.key, this.#tickAt(time));
    const mark = () => context.runtime.engine.claims.mark(backend, key, { isExtended }, ttl);
    return stored.persist(mark).then(
      () => true,
      () => false,
    );
  }

  #tickAt(time: number): Tick {
    return { ...tickAt(time), window: this.progress.window };
  }
}
