import type { Process } from '../../model/process.js';

const NEVER_MS = 1e9;

const zonedTime = (time: number) => ({
  offset: 0,
  toMillis: () => time,
  toUTC: () => zonedTime(time),
  plus: (ms: number) => zonedTime(time + ms),
});

/** The part of a `CronJob` that `runJob()` reads, on the clock of one process. */
export class FakeCronJob {
  readonly cronTime;
  #lastDate: Date | undefined;

  constructor(
    private readonly process: Process,
    private readonly ticks: readonly number[],
  ) {
    this.cronTime = {
      source: ticks.join(),
      hour: {},
      sendAt: () => zonedTime(this.#after(process.wallClock())),
      getNextDateFrom: (start: { toMillis(): number }) => zonedTime(this.#after(start.toMillis())),
    };
  }

  lastDate(): Date | undefined {
    return this.#lastDate;
  }

  /** Fires until the last tick or a shutdown. As with `cron`, all ticks that pass during a pause fire as one. */
  async run(onTick: (tick: number) => void): Promise<void> {
    const { process } = this;
    for (let next; (next = this.#after(process.wallClock())) !== NEVER_MS;) {
      await process.host.sleep(next - process.wallClock());
      if (process.shutdownAt !== Infinity) return;
      this.#lastDate = new Date(process.wallClock());
      onTick(Math.max(...this.ticks.filter((tick) => tick <= process.wallClock())));
    }
  }

  #after(time: number): number {
    return this.ticks.find((tick) => tick > time) ?? NEVER_MS;
  }
}
