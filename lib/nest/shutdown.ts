import type { LoggerService } from '@nestjs/common';
import { closeAdmission } from '../core/engine/calls/admission.js';
import {
  GracePeriod,
  untilFinished,
  type ApplicationState,
  type ShutdownWait,
} from '../core/engine/calls/grace-period.js';
import { sleep, systemClock } from '../utils/clock.js';
import { delaySigterm } from './sigterm.js';

const LONG_WAIT_MS = 1_000;
const MAX_LOGGED_ACTIVITIES = 5;
/** How long a store that does not respond can delay the end after SIGTERM. Its locks then expire. */
const LAST_REQUESTS_MS = 500;

export interface ShutdownParticipant {
  /** The module whose `shutdownTimeout` limits the period, for messages. */
  readonly module: string;
  readonly drainOnSigterm: boolean;
  /** Returns whether the running code is a part of one of its calls. */
  includesCaller(): boolean;
  /** Stops what must stop early, and returns the period in which calls are still served. Must be idempotent. */
  begin(): GracePeriod;
  /** Refuses further calls, ends those in progress, and closes the stores. Must be idempotent. */
  close(): Promise<void>;
}

/**
 * Shuts down the locks and the idempotency records of an application around its own hooks:
 *
 * 1. Before the first `onModuleDestroy()`, leaders and ticks stop, and queued and running calls finish. Servers and
 *    consumers accept work during this wait, so it must precede the hooks that destroy what the work depends on.
 * 2. Before the first `onApplicationShutdown()`, in which ORMs close, so do the calls that have begun in the meantime.
 * 3. After the last `onApplicationShutdown()`, the stores close. Until then, a consumer can still start work, as
 *    BullMQ does before `@nestjs/bullmq` 12.0.2.
 *
 * At a SIGTERM that the application does not handle, no hook runs. The calls of all applications then finish together.
 */
export class Shutdown {
  /** The applications of this process that are open, and drain at SIGTERM. */
  private static readonly open = new Set<Shutdown>();
  private readonly participants: ShutdownParticipant[] = [];

  /** @param holdRequests stops the application's server from starting work, at a SIGTERM that it does not handle */
  constructor(
    private readonly logger: LoggerService | false,
    private readonly holdRequests?: () => void,
  ) {}

  join(participant: ShutdownParticipant): void {
    this.participants.push(participant);
    this.setOpen(this.participants.every(({ drainOnSigterm }) => drainOnSigterm));
  }

  async finishCalls(application: ApplicationState): Promise<void> {
    const waits = this.begin().map(({ period }) => period.finishCalls(application));
    await this.awaitAndLog(waits, application === 'intact' ? 'onModuleDestroy()' : 'onApplicationShutdown()');
  }

  async close(): Promise<void> {
    const begun = this.begin();
    await this.awaitAndLog([GracePeriod.idle(begun.map(({ period }) => period))], 'the stores close');
    await this.closeAtOnce();
    // Their errors may have reached nobody, because the clients have been disconnected.
    for (const { module, period } of begun) {
      if (period.refusedCalls === 0 || !this.logger) continue;
      this.logger.warn(
        `The shutdown refused ${period.refusedCalls} waiting call(s). Raise shutdownTimeout of ${module} to let them run.`,
      );
    }
  }

  /**
   * Runs a step of the start-up, and closes the stores if it fails. Nest does not close an application that failed to
   * start, and open connections would keep the process alive.
   */
  async closeOnFailure(step: () => void | Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      await this.closeAtOnce();
      throw error;
    }
  }

  /** Closes the stores without waiting for any call. */
  async closeAtOnce(): Promise<void> {
    await Promise.all(this.participants.map((participant) => participant.close())).finally(() => this.setOpen(false));
  }

  private setOpen(isOpen: boolean): void {
    Shutdown.open[isOpen ? 'add' : 'delete'](this);
    delaySigterm(Shutdown.open.size > 0 ? () => Shutdown.drain([...Shutdown.open]) : undefined);
  }

  private static async drain(applications: readonly Shutdown[]): Promise<void> {
    const all = new Shutdown(applications.find(({ logger }) => logger)?.logger ?? false);
    all.participants.push(...applications.flatMap(({ participants }) => participants));
    for (const { holdRequests } of applications) holdRequests?.();
    closeAdmission(() => all.participants.some((participant) => participant.includesCaller()));
    await all.awaitAndLog([GracePeriod.drained(all.begin().map(({ period }) => period))], 'the process ends');
    await Promise.race([all.closeAtOnce(), sleep(systemClock, LAST_REQUESTS_MS)]);
  }

  private begin(): { readonly module: string; readonly period: GracePeriod }[] {
    return this.participants.map((participant) => ({ module: participant.module, period: participant.begin() }));
  }

  /** Logs once what the waits are waiting for, if they are long. @param next the step of the shutdown that follows */
  private async awaitAndLog(waits: readonly ShutdownWait[], next: string): Promise<void> {
    const timer = systemClock.after(LONG_WAIT_MS, () => {
      const pending = [...new Set(waits.flatMap((wait) => wait.pending()).map(({ description }) => description))];
      if (pending.length === 0 || !this.logger) return;
      const omitted = pending.splice(MAX_LOGGED_ACTIVITIES).length;
      const list = pending.join(', ') + (omitted > 0 ? ` and ${omitted} more` : '');
      this.logger.log(`Before ${next}, the shutdown waits up to shutdownTimeout for ${list}.`);
    });
    await untilFinished(waits);
    timer.cancel();
  }
}
