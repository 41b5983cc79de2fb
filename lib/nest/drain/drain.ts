import type { LoggerService } from '@nestjs/common';
import { runInThisContext } from 'node:vm';
import { describeAll, type Activity } from '../../core/engine/calls/grace-period.js';
import { sleep, systemClock } from '../../utils/clock.js';
import { WaitGroup } from '../../utils/wait-group.js';
import { ReplyTime } from './reply-time.js';
import { Servers } from './servers.js';
import { StopSignals, type StopHandler } from './stop-signals.js';

/** The gap between two calls of a consumer can be as short as one round trip to its broker. */
const POLL_INTERVAL_MS = 1;
/** Each poll lists all calls, so the pause after it grows by one interval for every 100 of them. */
const CALLS_PER_INTERVAL = 100;
/** How often the drain looks for servers and workers that have started since the signal. */
const STOP_INTERVAL_MS = 100;
/** An idle connection stays open for this part of the timeout, so that a request on it has the rest to finish. */
const IDLE_CONNECTION_FRACTION = 1 / 8;
/** How long an unresponsive store can delay the end of the process. */
const LAST_REQUESTS_MS = 250;

const IGNORED_SIGNAL =
  'SIGTERM does not end process 1. It stops its ticks, leaders and BullMQ workers, and serves until it is killed. ' +
  'Call app.enableShutdownHooks(), or start Node.js under an init process such as tini.';
const TIMEOUT_FIX =
  'If a call needs more time, raise shutdownTimeout. ' +
  'If a consumer keeps starting calls, call app.enableShutdownHooks(), and stop it in onModuleDestroy().';
const SECOND_SIGNAL_FIX = 'Send one signal, and wait for the process to end.';

export interface DrainParticipant {
  /** In ms. */
  readonly shutdownTimeout: number;
  activities(): Activity[];
  /** Stops leaders and ticks. Idempotent. */
  announce?(): void;
  /** Lets the keys that it holds expire in `ttl` ms, without telling their holders. Never rejects. */
  shortenLeases?(ttl: number): Promise<void>;
}

export interface DrainedApplication {
  readonly logger: LoggerService | false;
  readonly participants: readonly DrainParticipant[];
  /** Resolves when the jobs of the workers that it has paused have ended. Never rejects. */
  readonly pauseWorkers?: (() => Promise<void>) | undefined;
}

/**
 * Delays an end of the process that the application does not handle, until the calls of all its applications have
 * finished.
 *
 * No client, message or job may fare worse than at an immediate end. So the drain only stops the sources of new work.
 * It runs no hook, and neither holds back, refuses nor interrupts a call: an error would use up an attempt of its
 * message, whereas the broker redelivers it if the process ends.
 */
export class Drain implements StopHandler {
  static #current: Drain | undefined;

  readonly #applications = new Set<DrainedApplication>();
  readonly #signals = new StopSignals(this);
  readonly #servers = new Servers();
  readonly #pausingWorkers = new WaitGroup();

  static add(application: DrainedApplication): void {
    // In a sandbox such as Jest's, `process` is a copy. A listener on it swallows the signal, but is never called.
    if (runInThisContext('globalThis') !== globalThis) return;
    (Drain.#current ??= new Drain()).#applications.add(application);
  }

  static remove(application: DrainedApplication): void {
    const drain = Drain.#current;
    if (drain === undefined || !drain.#applications.delete(application) || drain.#applications.size > 0) return;
    drain.#signals.close();
    drain.#servers.close();
    Drain.#current = undefined;
  }

  onStop(): void {
    if (this.#activities().length === 0) this.#signals.endProcess();
    else void this.#drain();
  }

  onSecondSignal(): void {
    this.#logCutOff('A second signal', SECOND_SIGNAL_FIX);
    this.#signals.endProcess();
  }

  onIgnoredSignal(): void {
    this.#warn(IGNORED_SIGNAL);
    this.#stopWork({ keepsListening: true });
  }

  async #drain(): Promise<void> {
    const timeout = Math.max(...this.#participants().map(({ shutdownTimeout }) => shutdownTimeout));
    const [start, replyTime] = [systemClock.now(), new ReplyTime()];
    this.#stopWork({ keepsListening: false });
    let longestTurn = 0;
    for (let now = start; now - start < timeout;) {
      const calls = this.#calls().length;
      if (replyTime.hasPassed(now, calls === 0 && this.#pausingWorkers.isIdle && !this.#servers.isServing)) break;
      await sleep(systemClock, POLL_INTERVAL_MS * (1 + calls / CALLS_PER_INTERVAL));
      const polledAt = now;
      now = systemClock.now();
      longestTurn = Math.max(longestTurn, now - polledAt);
      if (now - start >= timeout * IDLE_CONNECTION_FRACTION) this.#servers.closeIdleConnections();
    }
    this.#logCutOff('After shutdownTimeout, the end of the process', TIMEOUT_FIX);
    // With no activity left, the process ends in the same tick as the last poll, before another call can start.
    if (this.#activities().length > 0) await this.#shortenLeases(longestTurn);
    this.#signals.endProcess();
  }

  /** Repeats itself, because an application that is still starting opens its servers and workers later. */
  #stopWork({ keepsListening }: { readonly keepsListening: boolean }): void {
    if (!keepsListening) this.#servers.stop();
    for (const { participants, pauseWorkers } of this.#applications) {
      for (const participant of participants) participant.announce?.();
      if (pauseWorkers === undefined) continue;
      this.#pausingWorkers.add();
      void pauseWorkers().then(() => this.#pausingWorkers.done());
    }
    systemClock.after(STOP_INTERVAL_MS, () => this.#stopWork({ keepsListening }));
  }

  /**
   * Lets the held keys expire soon after the process has ended. A release would either fail their holders, or let them
   * run without their locks until then. The leases allow for the event loop to be blocked again for `longestTurn` ms.
   */
  async #shortenLeases(longestTurn: number): Promise<void> {
    const ttl = 2 * (LAST_REQUESTS_MS + longestTurn);
    const requests = this.#participants().flatMap((participant) => participant.shortenLeases?.(ttl) ?? []);
    await Promise.race([Promise.all(requests), sleep(systemClock, LAST_REQUESTS_MS)]);
  }

  #logCutOff(cause: string, fix: string): void {
    const calls = this.#calls();
    if (calls.length > 0)
      this.#warn(`${cause} cuts off ${describeAll(calls)}, so a repeated call may run again. ${fix}`);
  }

  #participants(): DrainParticipant[] {
    return [...this.#applications].flatMap(({ participants }) => participants);
  }

  #activities(): Activity[] {
    return this.#participants().flatMap((participant) => participant.activities());
  }

  /** Leaves out endless streams, which only a hook or their client would end. */
  #calls(): Activity[] {
    return this.#activities().filter(({ isEndless }) => !isEndless);
  }

  #warn(message: string): void {
    const logger = this.#applications.values().find((application) => application.logger)?.logger;
    if (logger) logger.warn(message);
  }
}
