import { setTimeout as sleep } from 'node:timers/promises';
import type { DemoEvent } from './demo-contract.js';
import type { Run } from './play.js';

/**
 * The longest pause during a run. Neither a waiter nor a client gives up so soon, so a run always sees what the
 * instance does afterwards, such as a late write.
 */
const MAX_PAUSE_MS = 10_000;
/** A click means the holder if the page has shown the instance as one this recently. */
const REACTION_MS = 1_500;
/** How long such a click waits for the instance to hold the lock again. */
const AIM_TIMEOUT_MS = 2_000;

type Action = 'kill' | 'pause';
type Target = Pick<Run, 'cluster' | 'locks'>;

/**
 * Kills or pauses an instance if it holds one of the locks, and returns whether it did. A lock can change holders
 * within milliseconds, so the instance is frozen while the store is asked.
 */
export async function hitHolder(
  { cluster, locks, step }: Target & Pick<Run, 'step'>,
  action: Action,
  name: string,
  keys: readonly string[],
): Promise<boolean> {
  return cluster.whileFrozen(name, async () => {
    if (!(await holdersOf({ cluster, locks }, keys)).includes(name)) return false;
    step(`${name} holds the lock`);
    await cluster[action](name);
    return true;
  });
}

/** Returns the running and paused instances that hold one of the locks. */
export async function holdersOf({ cluster, locks }: Target, keys: readonly string[]): Promise<string[]> {
  // An instance that was paused during a write may block the store.
  const found = await Promise.all(keys.map((key) => locks.inspect(key).catch(() => undefined)));
  return found.flatMap((lock) => lock?.holder ?? []).filter((name) => isUp(cluster, name));
}

const isUp = (cluster: Run['cluster'], name: string): boolean =>
  cluster.stateOf(name) === 'running' || cluster.stateOf(name) === 'paused';

/** Carries out the kills and pauses of a visitor, and says whether they have hit a holder. */
export class Visitor {
  /** What the visitor has done in the current run, such as "instance-2 was killed". */
  readonly deeds = new Set<string>();
  /** The holder that the page shows for each key. */
  readonly #shown = new Map<string, string | null>();
  /** When the page last stopped showing each instance as a holder. */
  readonly #shownUntil = new Map<string, number>();
  readonly #pauseLimits = new Map<string, NodeJS.Timeout>();
  /** The locks of the current run, or `undefined` between runs. */
  #keys: readonly string[] | undefined;
  /** Actions take turns, so that one does not thaw the instance that another has frozen. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(private readonly parts: Target & Pick<Run, 'step'>) {}

  onEvent(event: DemoEvent): void {
    if (event.type === 'started') {
      this.#keys = [];
      this.deeds.clear();
    } else if (event.type === 'lock') {
      this.#show(event.key, event.holder);
    } else if (event.type === 'instance') {
      clearTimeout(this.#pauseLimits.get(event.name));
    }
  }

  watch(keys: readonly string[]): void {
    this.#keys = keys;
  }

  /** Ends the run, and waits for the actions that were still aiming. */
  async end(): Promise<void> {
    this.#keys = undefined;
    await this.#last;
    for (const key of this.#shown.keys()) this.#show(key, null);
    this.#shown.clear();
    for (const limit of this.#pauseLimits.values()) clearTimeout(limit);
  }

  act(action: Action, name: string): Promise<void> {
    const meansHolder =
      this.#shown.values().some((holder) => holder === name) ||
      performance.now() - (this.#shownUntil.get(name) ?? -Infinity) < REACTION_MS;
    const done = this.#last.then(() => this.#act(action, name, meansHolder));
    this.#last = done.catch(() => undefined);
    return done;
  }

  async #act(action: Action, name: string, meansHolder: boolean): Promise<void> {
    const { cluster, step } = this.parts;
    // A second click finds the work done.
    if (action === 'kill' ? !isUp(cluster, name) : cluster.stateOf(name) !== 'running') return;
    if (meansHolder) await this.#aim(name, action);
    else if (this.#shown.size === 0) await cluster[action](name);
    else await this.#hitOr(action, name, `${name} holds no lock`);
    if (this.#keys === undefined) return;
    this.deeds.add(`${name} was ${action === 'kill' ? 'killed' : 'paused'}`);
    if (cluster.stateOf(name) !== 'paused') return;
    const resume = (): void => {
      step(`The pause of ${name} has reached its limit of ${MAX_PAUSE_MS / 1_000} s`);
      cluster.resume(name);
    };
    this.#pauseLimits.set(name, setTimeout(resume, MAX_PAUSE_MS));
  }

  /** Hits the instance the next time that it holds a lock, and at the latest after a timeout. */
  async #aim(name: string, action: Action): Promise<void> {
    const deadline = performance.now() + AIM_TIMEOUT_MS;
    while (this.#keys?.length && this.parts.cluster.stateOf(name) === 'running' && performance.now() < deadline) {
      const keys = this.#keys;
      if ((await holdersOf(this.parts, keys)).includes(name) && (await hitHolder(this.parts, action, name, keys)))
        return;
      await sleep(2);
    }
    await this.#hitOr(action, name, `The ${action} misses the holder: ${name} no longer holds the lock`);
  }

  /** Carries out the action now, and says `miss` unless the instance holds a lock. */
  #hitOr(action: Action, name: string, miss: string): Promise<void> {
    const { cluster, step } = this.parts;
    return cluster.whileFrozen(name, async () => {
      const isHolder = (await holdersOf(this.parts, this.#keys ?? [])).includes(name);
      step(isHolder ? `${name} holds the lock` : miss);
      await cluster[action](name);
    });
  }

  #show(key: string, holder: string | null): void {
    const previous = this.#shown.get(key);
    if (previous) this.#shownUntil.set(previous, performance.now());
    this.#shown.set(key, holder);
  }
}
