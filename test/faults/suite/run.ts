import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { detailOf } from '../../../lib/core/errors/index.js';
import { lostUpdates } from '../../support/checkers.js';
import { RedisServer } from '../../../tools/servers/redis/redis-server.js';
import { SeededRandom } from '../../support/workers/seeded-random.js';
import { Counters } from './counters.js';
import { Fleet, type Worker } from './fleet.js';
import { faultsOf, HistoryFile, holdsOf, type Acquired } from './history.js';
import { CLIENT_NEMESES, type Nemesis } from './nemeses.js';
import type { Result } from './results.js';
import type { Target } from './targets.js';
import { drawTimeline } from './timeline.js';
import { judge } from './verdict.js';
import { TTL_MS, WORKLOADS } from './workloads.js';

export const RECOVERY_TIMEOUT_MS = 60_000;
/** The fraction of server and network faults that coincide with a fault of a client. */
const COMBINED_FRACTION = 0.3;

export interface RunOptions {
  readonly seed: number;
  /** No fault begins after this time. */
  readonly seconds: number;
  /** The names of the nemeses to use. Each then runs at least once. Default: all that the target has. */
  readonly nemeses?: readonly string[] | undefined;
  /** Is emptied, and receives the history, the timeline and the result. */
  readonly folder: string;
}

/** Runs all workloads on a target while the nemeses take turns, and checks the history. */
export async function runTarget(target: Target, options: RunOptions): Promise<Result> {
  const { seed, seconds, folder } = options;
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const cleanUps: (() => unknown)[] = [];
  try {
    const deployment = await target.deploy();
    cleanUps.push(() => deployment.stop());
    const nemeses = select([...CLIENT_NEMESES, ...deployment.nemeses], options.nemeses, target);
    const database = await RedisServer.start();
    const counters = new Counters(database.url);
    const file = new HistoryFile(join(folder, 'history.jsonl'));
    const locks = { ttl: TTL_MS, wait: 3 * TTL_MS };
    const fleet = new Fleet(deployment.stores, file, { seed, locks, workloads: WORKLOADS, countersUrl: database.url });
    cleanUps.push(
      () => database.stop(),
      () => counters.close(),
      () => file.close(),
      () => fleet.stop(),
    );

    await fleet.fill();
    const { guarantees } = fleet.workers[0]!;
    const schedule = new Schedule(fleet, file, new SeededRandom(seed));
    const aborted = await schedule.run(nemeses, seconds, options.nemeses?.length ?? 1).then(
      () => [],
      (error: unknown) => [detailOf(error)],
    );
    await fleet.stop();

    const history = file.read();
    const [fenced, unfenced] = [await counters.read('fenced'), await counters.read('unfenced')];
    const verdict = judge({ history, guarantees, counters: { fenced, unfenced } });
    const hasTokens = guarantees.fencing !== 'none';
    const result: Result = {
      target: target.name,
      seed,
      seconds,
      holds: holdsOf(history).length,
      faults: faultsOf(history).length,
      overlaps: verdict.overlaps.length,
      lostUnfenced: lostUpdates(unfenced),
      lostFenced: hasTokens ? lostUpdates(fenced) : null,
      regressions: hasTokens ? verdict.regressions.length : null,
      recoveries: schedule.recoveries,
      violations: [...aborted, ...verdict.violations],
    };
    writeFileSync(join(folder, 'timeline.svg'), drawTimeline(`${target.name}, seed ${seed}`, history, verdict));
    writeFileSync(join(folder, 'result.json'), JSON.stringify(result, undefined, 2));
    return result;
  } finally {
    for (const cleanUp of cleanUps.reverse()) await cleanUp();
  }
}

/** Returns the nemeses with these names, or all. */
export function select<T extends Pick<Nemesis, 'name'>>(
  all: readonly T[],
  names: readonly string[] | undefined,
  target: Target,
): readonly T[] {
  const find = (name: string): T => {
    const found = all.find((nemesis) => nemesis.name === name);
    if (found) return found;
    throw new Error(`${target.name} has no nemesis "${name}". Use one of: ${all.map((each) => each.name).join(', ')}.`);
  };
  return names?.map(find) ?? all;
}

/** Causes one fault at a time, or two together, and waits for the workers to recover from each. */
class Schedule {
  readonly recoveries: Result['recoveries'][number][] = [];

  constructor(
    private readonly fleet: Fleet,
    private readonly history: HistoryFile,
    private readonly random: SeededRandom,
  ) {}

  /** Rejects when a worker crashes or does not recover. */
  async run(nemeses: readonly Nemesis[], seconds: number, minRounds: number): Promise<void> {
    const { fleet, history, random } = this;
    const clientNemeses = nemeses.filter((nemesis) => CLIENT_NEMESES.includes(nemesis));
    await this.#recover('the start', 0);
    const end = history.now() + seconds * 1_000;
    const due: Nemesis[] = [];
    let healedAt = 0;
    for (let round = 0; round < minRounds || history.now() < end; round += 1) {
      await sleep(random.between(0, TTL_MS / 2));
      if (due.length === 0) due.push(...nemeses);
      const faults = due.splice(Math.floor(random.next() * due.length), 1);
      const canCombine = clientNemeses.length > 0 && !clientNemeses.includes(faults[0]!);
      if (canCombine && random.next() < COMBINED_FRACTION) faults.push(random.pick(clientNemeses));

      const injections = faults.map((nemesis) => this.#inject(nemesis));
      // If one fails, the other must still end before the clean-up.
      await Promise.allSettled(injections);
      await Promise.all(injections);
      healedAt = history.now();
      await fleet.fill();
      const fault = faults.map(({ name }) => name).join(' + ');
      this.recoveries.push({ fault, ms: Math.round(await this.#recover(fault, healedAt)) });
    }
    await this.#acquisition('no leader was elected after the last fault', healedAt, ({ key }) => key === 'leader');
  }

  async #inject(nemesis: Nemesis): Promise<void> {
    const { fleet, history } = this;
    // Its own generator, so that timing cannot change the rest of the schedule.
    const random = new SeededRandom(this.random.next() * 2 ** 32);
    const holderOf = (key: string): Worker => {
      const last = this.#acquisitions().findLast((entry) => entry.key === key);
      return fleet.workers.find(({ name }) => name === last?.worker) ?? fleet.workers[0]!;
    };
    const from = history.now();
    try {
      await nemesis.run({ random, fleet, holderOf });
    } catch (cause) {
      throw new Error(`the nemesis ${nemesis.name} could not complete: ${String(cause)}`, { cause });
    } finally {
      history.record({ type: 'fault', name: nemesis.name, effect: nemesis.effect, from, to: history.now() });
    }
  }

  /**
   * Waits until every worker has acquired every key again, leadership aside. Returns the longest time that this took,
   * in ms.
   */
  async #recover(fault: string, healedAt: number): Promise<number> {
    let longest = 0;
    for (const { name, workloads, startedAt } of this.fleet.workers) {
      const since = Math.max(healedAt, startedAt);
      for (const { kind } of workloads.filter(({ kind }) => kind !== 'leader')) {
        const problem = `${name} did not acquire "${kind}" after ${fault}`;
        const { at } = await this.#acquisition(problem, since, ({ worker, key }) => worker === name && key === kind);
        longest = Math.max(longest, at - since);
      }
    }
    return longest;
  }

  /** Waits for the first matching acquisition after `since`. */
  async #acquisition(problem: string, since: number, matches: (entry: Acquired) => boolean): Promise<Acquired> {
    for (;;) {
      this.fleet.throwIfCrashed();
      const found = this.#acquisitions().find((entry) => entry.at > since && matches(entry));
      if (found) return found;
      if (this.history.now() > since + RECOVERY_TIMEOUT_MS) {
        throw new Error(`no recovery within ${RECOVERY_TIMEOUT_MS / 1_000} s: ${problem}`);
      }
      await sleep(100);
    }
  }

  #acquisitions(): Acquired[] {
    return this.history.read().filter((entry) => entry.type === 'acquired');
  }
}
