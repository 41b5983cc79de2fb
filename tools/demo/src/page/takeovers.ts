import type { DemoEvent, InstanceState } from '../harness/demo-contract.js';

/** Detects when a lock passes from a killed, stopped or paused instance to another. */
export class Takeovers {
  readonly #states = new Map<string, InstanceState>();
  readonly #holders = new Map<string, string | null>();

  /** Processes the next event, and returns a message if it completes a takeover. */
  after(event: DemoEvent): string | undefined {
    if (event.type === 'instance') this.#states.set(event.name, event.state);
    if (event.type !== 'lock') return undefined;
    const { key, holder } = event;
    const before = this.#holders.get(key) ?? undefined;
    const state = before === undefined ? undefined : this.#states.get(before);
    const isGone = state === 'killed' || state === 'stopped' || state === 'paused';
    // The key is free for a moment between the end of the lease and its next holder.
    if (holder !== null || !isGone) this.#holders.set(key, holder);
    return isGone && holder !== null && holder !== before
      ? `${holder} takes over the lock from the ${state} ${before}`
      : undefined;
  }
}
