import { Logger } from '@nestjs/common';
import {
  GracePeriod,
  untilFinished,
  type ApplicationState,
  type ShutdownWait,
} from '../core/engine/calls/grace-period.js';
import { systemClock } from '../utils/clock.js';
import { printable } from '../utils/printable.js';

const logger = new Logger('LockModule');

const LONG_WAIT_MS = 1_000;
const MAX_LOGGED_ACTIVITIES = 5;

interface ShutdownParticipant {
  /** The module whose `shutdownTimeout` limits the period, for messages. */
  readonly module: string;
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
 */
export class Shutdown {
  private readonly participants: ShutdownParticipant[] = [];

  join(participant: ShutdownParticipant): void {
    this.participants.push(participant);
  }

  async finishCalls(application: ApplicationState): Promise<void> {
    const waits = this.begin().map(({ period }) => period.finishCalls(application));
    await awaitAndLog(waits, application === 'intact' ? 'onModuleDestroy()' : 'onApplicationShutdown()');
  }

  async close(): Promise<void> {
    const begun = this.begin();
    await awaitAndLog([GracePeriod.idle(begun.map(({ period }) => period))], 'the stores close');
    await this.closeAtOnce();
    // Their errors may have reached nobody, because the clients have been disconnected.
    for (const { module, period } of begun) {
      if (period.refusedCalls === 0) continue;
      logger.warn(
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
    await Promise.all(this.participants.map((participant) => participant.close()));
  }

  private begin(): { readonly module: string; readonly period: GracePeriod }[] {
    return this.participants.map((participant) => ({ module: participant.module, period: participant.begin() }));
  }
}

/** Logs once what the waits are waiting for, if they are long. @param next the step of the shutdown that follows */
async function awaitAndLog(waits: readonly ShutdownWait[], next: string): Promise<void> {
  const timer = systemClock.after(LONG_WAIT_MS, () => {
    const pending = [...new Set(waits.flatMap((wait) => wait.pending()).map(({ description }) => description))];
    if (pending.length === 0) return;
    const omitted = pending.splice(MAX_LOGGED_ACTIVITIES).length;
    const list = printable(pending.join(', ')) + (omitted > 0 ? ` and ${omitted} more` : '');
    logger.log(`Before ${next}, the shutdown waits up to shutdownTimeout for ${list}.`);
  });
  await untilFinished(waits);
  timer.cancel();
}
