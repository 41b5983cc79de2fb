import { runtimeRefOf } from '../../nest/runtime-ref.js';
import { inBackground } from '../../utils/async-context.js';
import { JobRunner } from '../job-runner.js';
import type { ScheduledMethod } from './scheduler.js';

/** `cron` does not report when a job is started. */
const POLL_MS = 1_000;

/** Runs the backlog of each durable job whenever its timer starts. Returns a function that stops this. */
export function catchUpOnStart(methods: readonly ScheduledMethod[], onError: (error: unknown) => void): () => void {
  const startedAt = Date.now();
  const watched = methods
    .filter(({ job }) => job === undefined || job.durable !== undefined)
    .map((method) => ({ method, wasRunning: false, hasStarted: false }));
  const look = (): void => {
    for (const each of watched) {
      const { instance, job, schedule } = each.method;
      const { isRunning, isDelayed } = schedule;
      const runtime = job && !each.hasStarted && (isRunning || isDelayed) && runtimeRefOf(instance, job.name).current;
      if (runtime) JobRunner.of(runtime).keepCursor(job.settingsFor(instance), schedule.timetable, !isRunning);
      each.hasStarted ||= isRunning || isDelayed;
      if (isRunning && !each.wasRunning)
        each.method.run({ tick: undefined, since: isDelayed ? startedAt : undefined }).catch(onError);
      each.wasRunning = isRunning;
    }
  };
  look();
  const timer = watched.length > 0 ? inBackground(() => setInterval(look, POLL_MS).unref()) : undefined;
  return () => clearInterval(timer);
}
