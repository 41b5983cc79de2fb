import { sleep } from '../../utils/clock.js';
import { systemClock, type Timer } from '../contract/index.js';

/** Activities are polled, so that calls pay nothing for the shutdown before it begins. */
const POLL_INTERVAL_MS = 20;

/** A wait, a hold or other work in progress, to which the shutdown gives a limited time. */
export interface Activity {
  /** Whether {@link GracePeriod.finishRunning} waits for it. */
  readonly isRunningWork: boolean;
  /** Called once, when its time is up. */
  interrupt?(): void;
}

/**
 * The time from the start of a shutdown until the stores close. Servers and consumers still start work in it, so calls
 * are served as usual, but each activity is interrupted after `timeout`. That time counts from the start of the
 * shutdown or of the activity, whichever is later.
 *
 * It uses the system clock, because an injected clock does not advance while its application closes.
 */
export class GracePeriod {
  readonly #firstSeen = new WeakMap<Activity, number>();
  readonly #interrupted = new WeakSet<Activity>();
  #timer: Timer | undefined;

  /** @param activities returns what is in progress now */
  constructor(
    private readonly timeout: number,
    private readonly activities: () => readonly Activity[],
  ) {
    for (const activity of activities()) this.#hasTime(activity);
    this.#watch();
  }

  /**
   * Waits until all periods are idle at once, because work in one may start work in another. Each waits at most its
   * `timeout`.
   */
  static async idle(periods: readonly GracePeriod[]): Promise<void> {
    const start = systemClock.now();
    const isBusy = (period: GracePeriod): boolean =>
      systemClock.now() - start < period.timeout && period.activities().some((each) => period.#hasTime(each));
    while (periods.some(isBusy)) await sleep(systemClock, POLL_INTERVAL_MS);
    // Otherwise, the phase of the two polls would decide whether a holder learns of the shutdown or only of its loss.
    for (const period of periods) if (period.timeout > 0) period.#interruptOverdue();
  }

  /**
   * Waits for the work that is running now, but not for work that starts later: under steady load, there always is
   * some.
   */
  async finishRunning(): Promise<void> {
    const running = new Set(this.activities().filter(({ isRunningWork }) => isRunningWork));
    while (this.activities().some((each) => running.has(each) && this.#hasTime(each)))
      await sleep(systemClock, POLL_INTERVAL_MS);
  }

  end(): void {
    this.#timer?.cancel();
  }

  #hasTime(activity: Activity): boolean {
    const now = systemClock.now();
    const since = this.#firstSeen.get(activity) ?? now;
    this.#firstSeen.set(activity, since);
    return now - since < this.timeout;
  }

  #watch(): void {
    this.#timer = systemClock.after(POLL_INTERVAL_MS, () => {
      this.#watch();
      this.#interruptOverdue();
    });
  }

  #interruptOverdue(): void {
    for (const activity of this.activities()) {
      if (this.#hasTime(activity) || this.#interrupted.has(activity)) continue;
      this.#interrupted.add(activity);
      activity.interrupt?.();
    }
  }
}
