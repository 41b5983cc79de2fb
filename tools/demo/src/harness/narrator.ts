import type { Acquisition } from './cluster.js';
import type { Instance, InstanceState } from './demo-contract.js';

const CHANGES: Partial<Record<InstanceState, string>> = {
  paused: 'is paused',
  stopping: 'is shutting down',
  stopped: 'has stopped',
  killed: 'is killed',
};

/** A lock that the store has shown as held by an instance that could no longer release it. */
interface Abandoned {
  readonly holder: string;
  /** In ms since the epoch. */
  readonly since: number;
}

/** Describes what happens to the instances and their locks during one run, whether by the scenario or a visitor. */
export class Narrator {
  readonly #states = new Map<string, InstanceState>();
  readonly #abandoned = new Map<string, Abandoned>();
  readonly #acquisitions: Acquisition[] = [];

  /** Whether a lock was taken over from a paused instance, which continues its work when it resumes. */
  hasPausedHolderLost = false;

  constructor(
    instances: readonly Pick<Instance, 'name' | 'state'>[],
    private readonly say: (text: string) => void,
  ) {
    for (const { name, state } of instances) this.#states.set(name, state);
  }

  onInstance({ name, state }: Pick<Instance, 'name' | 'state'>): void {
    if (state === 'running') {
      this.#reportTakeovers();
      // It can release its locks again.
      for (const [key, { holder }] of this.#abandoned) if (holder === name) this.#abandoned.delete(key);
      this.say(`${name} ${this.#states.get(name) === 'starting' ? 'has started' : 'resumes'}`);
    } else if (state in CHANGES) {
      this.say(`${name} ${CHANGES[state]}`);
    }
    this.#states.set(name, state);
  }

  onAcquired(acquisition: Acquisition): void {
    this.#acquisitions.push(acquisition);
    // The earlier report of another instance may be read later in this turn of the event loop.
    setImmediate(() => this.#reportTakeovers());
  }

  /**
   * Call it before the store is asked for the holder of a key, and call the result with that holder. An instance that
   * is paused or killed in between may have released the key first.
   */
  beforeInspection(key: string): (holder: string) => void {
    const since = Date.now();
    const halted = new Set(this.#states.keys().filter((name) => this.#isHalted(name)));
    return (holder) => {
      if (!halted.has(holder) || !this.#isHalted(holder)) return;
      this.#reportTakeovers();
      this.#abandoned.set(key, { holder, since });
      this.#reportTakeovers();
    };
  }

  #isHalted(name: string): boolean {
    return this.#states.get(name) === 'paused' || this.#states.get(name) === 'killed';
  }

  #reportTakeovers(): void {
    for (const [key, { holder, since }] of this.#abandoned) {
      const [next] = this.#acquisitions
        .filter((each) => each.key === key && each.at > since && each.instance !== holder)
        .sort((a, b) => a.at - b.at);
      if (next === undefined) continue;
      this.#abandoned.delete(key);
      const state = this.#states.get(holder);
      this.hasPausedHolderLost ||= state === 'paused';
      this.say(`${next.instance} takes over the lock from the ${state} ${holder} (${key})`);
    }
  }
}
