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
/** How long an unresponsive store can delay the exit after SIGTERM. Its locks then expire. */
const LAST_REQUESTS_MS = 500;

export interface ShutdownParticipant {
  /** The module's name, for messages. */
  readonly module: string;
  readonly drainOnSigterm: boolean;
  /** Whether the running code is part of one of its calls. */
  includesCaller(): boolean;
  /** Stops leaders and ticks, and returns the period in which calls are still served. Idempotent. */
  begin(): GracePeriod;
  /** Refuses further calls, ends those in progress, and closes the stores. Idempotent. */
  close(): Promise<void>;
}

/**
 * Shuts down the locks and records of an application around its own hooks:
 *
 * 1. Before the first `onModuleDestroy()`, queued and running calls finish. Servers and consumers still accept work, so
 *    what it depends on must be intact.
 * 2. Before the first `onApplicationShutdown()`, in which ORMs close, so do the calls that have begun since.
 * 3. After the last one, the stores close. Until then, a consumer can start work, as in `@nestjs/bullmq` before 12.0.2.
 *
 * At an unhandled SIGTERM, no hook runs, and the calls of all applications finish together.
 */
export class Shutdown {
  /** The open applications that drain at SIGTERM. */
  private static readonly open = new Set<Shutdown>();
  private readonly participants: ShutdownParticipant[] = [];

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

  /** Nest does not close an application that failed to start, and open connections would keep the process alive. */
  async closeOnFailure(step: () => void | Promise<void>): Promise<void> {
    try {
      await step();
    } catch (error) {
      await this.closeAtOnce();
      throw error;
    }
  }

  private async closeAtOnce(): Promise<void> {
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

  /** Logs once what a long wait is waiting for. `next` names the step that follows. */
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
