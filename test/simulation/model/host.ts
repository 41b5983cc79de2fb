import { AsyncResource } from 'node:async_hooks';
import type { Clock, Timer } from '../../../lib/core/contract/index.js';
import type { Environment, Fault } from '../environment.js';
import type { Timeline } from './timeline.js';

const FLAKY_NETWORK = { lossRate: 0.12, delayRate: 0.3 };
/** A network this bad for all messages would hardly let anyone acquire a lock to renew. */
const FLAKY_RENEWALS = { lossRate: 0.3, delayRate: 0.6 };

export type Traffic = 'renewal' | 'other';

const endOf = ({ at, duration }: Fault): number => at + duration;

/** The event loop and the network link of one process, with the faults that affect them. */
export class Host implements Clock {
  crashed = false;

  constructor(
    readonly name: string,
    private readonly timeline: Timeline,
    private readonly environment: Environment,
    private readonly faults: readonly Fault[],
  ) {}

  now(): number {
    return this.timeline.now;
  }

  /** Runs `callback` in the current async context, as Node.js does. A pause postpones it. */
  after(delay: number, callback: () => void): Timer {
    const context = new AsyncResource('SimulatedTimer');
    const fire = (): void => {
      const pause = this.#timeLeftOf('pause');
      // Overdue timers and buffered replies are handled in either order.
      if (pause > 0) timer = this.timeline.after(pause + this.timeline.random.pick([0, 1]), fire);
      else context.runInAsyncScope(callback);
    };
    let timer = this.timeline.after(delay, fire);
    return { cancel: () => timer.cancel() };
  }

  sleep(duration: number): Promise<void> {
    return new Promise((resolve) => this.after(duration, resolve));
  }

  wasPaused(from: number, to: number): boolean {
    return this.faults.some((fault) => fault.kind === 'pause' && fault.at <= to && from <= endOf(fault) + 1);
  }

  /** Sends a message to the store. `onArrival` runs there, unless the message is lost. */
  send(onArrival: () => void, traffic: Traffic = 'other'): void {
    const delay = this.#transitTime('stalled requests', traffic);
    if (delay !== Infinity) this.timeline.after(delay, onArrival);
  }

  /** Sends a message from the store. `onArrival` runs in this process, unless the message is lost. */
  receive(onArrival: () => void, traffic: Traffic = 'other'): void {
    const delay = this.#transitTime('stalled replies', traffic);
    if (delay !== Infinity) this.after(delay, onArrival);
  }

  log(event: string): void {
    if (!this.crashed) this.timeline.log(this.name, event);
  }

  #transitTime(stall: Fault['kind'], traffic: Traffic): number {
    if (this.crashed || this.#timeLeftOf('partition') > 0) return Infinity;
    const { random } = this.timeline;
    const delay = this.environment.latency + this.#timeLeftOf(stall);
    const isTargeted = traffic === 'renewal' && this.#timeLeftOf('flaky renewals') > 0;
    if (!isTargeted && this.#timeLeftOf('flaky network') === 0) return delay;
    const { lossRate, delayRate } = isTargeted ? FLAKY_RENEWALS : FLAKY_NETWORK;
    if (random.next() < lossRate) return Infinity;
    return random.next() < delayRate ? delay + random.between(0, random.pick([50, 400, 2_500])) : delay;
  }

  #timeLeftOf(kind: Fault['kind']): number {
    const now = this.now();
    const active = this.faults.find((fault) => fault.kind === kind && fault.at <= now && now < endOf(fault));
    return active === undefined ? 0 : endOf(active) - now;
  }
}
