import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { detailOf } from '../../../lib/core/errors/index.js';
import { Fleet } from './fleet.js';
import type { Gauge } from './gauges.js';
import { HistoryFile } from './history.js';
import { judgeLoad, timeToRecover, WAIT_MS } from './load-verdict.js';
import type { Outage } from './outages.js';
import type { LoadResult } from './results.js';
import { RECOVERY_TIMEOUT_MS, select, type RunOptions } from './run.js';
import type { Target } from './targets.js';
import { drawTimeline } from './timeline.js';
import { judge } from './verdict.js';

const ROUND_TRIP_MS = 20;
const SAMPLE_INTERVAL_MS = 500;

export interface LoadOptions extends Omit<RunOptions, 'seconds'> {
  /** The length of each fault. */
  readonly seconds: number;
  /** The calls a second in each process. */
  readonly rate: number;
  /** The longest time for which calls may fail after a fault. */
  readonly maxRecoveryMs: number;
}

/** Runs the open-loop workload on a target, causes each of its long faults once, and checks the history. */
export async function runLoad(target: Target, options: LoadOptions): Promise<LoadResult> {
  const { seed, seconds, rate, folder } = options;
  rmSync(folder, { recursive: true, force: true });
  mkdirSync(folder, { recursive: true });
  const cleanUps: (() => unknown)[] = [];
  try {
    const deployment = await target.deploy();
    cleanUps.push(() => deployment.stop());
    const { stores, load } = deployment;
    if (!load) throw new Error(`${target.name} has no server to put under load.`);
    const outages = select(load.outages, options.nemeses, target);
    for (const proxy of load.proxies) proxy.roundTrip = ROUND_TRIP_MS;
    const file = new HistoryFile(join(folder, 'history.jsonl'));
    // With this ttl, a renewal falls due during each fault, and the lease outlasts the fault by at least its length.
    const locks = { ttl: 3 * seconds * 1_000, wait: WAIT_MS };
    const fleet = new Fleet(stores, file, { seed, locks, workloads: [], rate });
    cleanUps.push(
      () => file.close(),
      () => fleet.stop(),
    );

    await fleet.fill();
    const { guarantees } = fleet.workers[0]!;
    const aborted = await new LoadSchedule(fleet, file).run(outages, seconds, load.gauges).then(
      () => [],
      (error: unknown) => [detailOf(error)],
    );
    await fleet.stop();

    const history = file.read();
    const safety = judge({ history, guarantees });
    const verdict = judgeLoad({ history, guarantees }, options.maxRecoveryMs);
    const violations = [...aborted, ...safety.violations, ...verdict.violations];
    const result: LoadResult = { target: target.name, seed, seconds, rate, ...verdict, violations };
    writeFileSync(join(folder, 'timeline.svg'), drawTimeline(`${target.name}, seed ${seed}`, history, safety));
    writeFileSync(join(folder, 'result.json'), JSON.stringify(result, undefined, 2));
    return result;
  } finally {
    for (const cleanUp of cleanUps.reverse()) await cleanUp();
  }
}

/** Causes one fault at a time, waits until the calls are steady after each, and samples the gauges meanwhile. */
class LoadSchedule {
  #phase: 'healthy' | 'fault' | 'over' = 'healthy';

  constructor(
    private readonly fleet: Fleet,
    private readonly history: HistoryFile,
  ) {}

  /** Rejects when a worker crashes or the calls do not become steady. */
  async run(outages: readonly Outage[], seconds: number, gauges: readonly Gauge[]): Promise<void> {
    const { history } = this;
    const sampling = gauges.map((gauge) => this.#sample(gauge));
    try {
      await this.#untilSteady('the start', history.now());
      for (const { name, effect, begin } of outages) {
        const from = history.now();
        this.#phase = 'fault';
        const heal = await begin();
        await sleep(seconds * 1_000);
        await heal();
        this.#phase = 'healthy';
        const to = history.now();
        history.record({ type: 'fault', name, effect, from, to });
        await this.#untilSteady(name, to);
      }
    } finally {
      this.#phase = 'over';
      await Promise.all(sampling);
    }
  }

  async #untilSteady(event: string, since: number): Promise<void> {
    const { fleet, history } = this;
    do {
      await sleep(SAMPLE_INTERVAL_MS);
      fleet.throwIfCrashed();
      if (history.now() > since + RECOVERY_TIMEOUT_MS) {
        throw new Error(`calls were not steady within ${RECOVERY_TIMEOUT_MS / 1_000} s of ${event}`);
      }
    } while (timeToRecover(history.read(), since) === undefined);
  }

  async #sample({ name: gauge, limit, exceptDuringFaults, read }: Gauge): Promise<void> {
    const { fleet, history } = this;
    while (this.#phase !== 'over') {
      // A stalled server cannot report. The verdict fails a gauge that never has a value.
      const value = exceptDuringFaults && this.#phase === 'fault' ? NaN : await read().catch(() => NaN);
      const count = Number.isNaN(value) ? null : value;
      history.record({ type: 'gauge', gauge, count, limit: limit * fleet.workers.length, at: history.now() });
      await sleep(SAMPLE_INTERVAL_MS);
    }
  }
}
