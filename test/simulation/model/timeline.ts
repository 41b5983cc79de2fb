import { setImmediate } from 'node:timers/promises';
import FakeTimers from '@sinonjs/fake-timers';
import type { Timer } from '../../../lib/core/contract/index.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';

/**
 * The virtual time, the randomness and the history of one run. Replaces `setTimeout`, `performance` and `Math.random`
 * until restored.
 */
export class Timeline {
  readonly history: string[] = [];
  readonly random: SeededRandom;
  // Installed globally, because the shutdown timeout does not use the engine's clock.
  readonly #clock = FakeTimers.install({ now: 0, toFake: ['setTimeout', 'clearTimeout', 'performance'] });
  readonly #mathRandom = Math.random;
  readonly #due: (() => void)[] = [];

  constructor(seed: number) {
    this.random = new SeededRandom(seed);
    Math.random = () => this.random.next();
  }

  get now(): number {
    return this.#clock.now;
  }

  get pendingTimers(): number {
    return this.#clock.countTimers();
  }

  after(delay: number, callback: () => void): Timer {
    // Callbacks run after the fake clock's tick, during which it would turn a delay of 0 into 1 ms.
    const id = this.#clock.setTimeout(() => this.#due.push(callback), Math.max(0, Math.ceil(delay)));
    return { cancel: () => this.#clock.clearTimeout(id) };
  }

  /** Fires the next timer, and waits for all promise reactions that follow from it. */
  step(): Promise<void> {
    this.#clock.next();
    this.#due.pop()?.();
    return setImmediate();
  }

  log(actor: string, event: string): void {
    this.history.push(`${String(this.now).padStart(6)} ${actor.padEnd(5)} ${event}`);
  }

  restore(): void {
    this.#clock.uninstall();
    Math.random = this.#mathRandom;
  }
}
