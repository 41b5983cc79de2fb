import type { Cluster, TickReport, Uptime } from '../harness/cluster.js';
import { concurrencyOf, maxConcurrency, type Span } from './concurrency.js';

export const TICK_MS = 1_000;

export const tickOf = (time: number): number => time - (time % TICK_MS);

/** A time range in milliseconds since the epoch. `until` is exclusive. */
export interface Period {
  from: number;
  until: number;
}

/** A row of `job_run`. */
export interface TickRun extends Span {
  readonly tick: number;
}

/** What has happened to the ticks of one job in a period. */
export interface History extends Pick<Cluster, 'exitTimes'> {
  readonly runs: readonly TickRun[];
  readonly reports: readonly TickReport[];
  /** When the instances could run the job. */
  readonly uptimes: readonly Uptime[];
}

/** What a job promises besides one run for each tick. */
export interface JobRules {
  /** It repeats a run that has not completed, so only a second completion is extra. */
  readonly retries?: boolean;
  /** It skips a tick rather than start beside an earlier run. */
  readonly withoutOverlapping?: boolean;
}

export type TickCount = Record<'ticks' | 'runs' | 'atOnce' | 'skipped' | 'deduplicated' | 'lost' | 'extra', number>;

/**
 * Compares the runs with the schedule, whoever has disturbed them. A tick is `skipped` if no run of it has started. It
 * is `lost` if none has completed, unless the job has skipped it to prevent an overlap. A run is `extra` if it repeats
 * a tick, or overlaps where it must not.
 */
export function countTicks(history: History, { from, until }: Period, rules: JobRules = {}): TickCount {
  const { runs, reports } = history;
  const count = {
    ticks: 0,
    runs: runs.length,
    atOnce: maxConcurrency(runs, history),
    skipped: 0,
    deduplicated: reports.filter(({ type }) => type === 'deduplicated').length,
    lost: 0,
    extra: 0,
  };
  const overlaps = (run: TickRun): boolean => concurrencyOf(run, runs, history) > 1;
  for (let tick = from; tick < until; tick += TICK_MS) {
    const started = runs.filter((run) => run.tick === tick);
    if (started.length === 0 && isStall(history, tick)) continue;
    const completed = started.filter(({ ended }) => ended !== null);
    const isAvoided = started.length === 0 && reports.some((each) => each.tick === tick && each.type === 'overlap');
    const repeats = Math.max(0, (rules.retries ? completed : started).length - 1);
    count.ticks += 1;
    if (started.length === 0) count.skipped += 1;
    if (completed.length === 0 && !isAvoided) count.lost += 1;
    count.extra += Math.max(repeats, rules.withoutOverlapping ? started.filter(overlaps).length : 0);
  }
  return count;
}

/** Whether instances were up for a whole second, but none of their timers has fired, because the machine stalled. */
function isStall({ reports, uptimes }: History, tick: number): boolean {
  const up = uptimes.filter(({ from, until }) => from <= tick && until >= tick + TICK_MS).map((each) => each.instance);
  return up.length > 0 && !reports.some((each) => each.tick === tick && up.includes(each.instance));
}
