import type { Backend } from '../../core/engine/backend/backend.js';
import type { LockRuntime } from '../../core/runtime/lock-runtime.js';
import { sleep } from '../../utils/clock.js';
import { ForgetfulMap } from '../../utils/forgetful-map.js';
import type { HeadStart } from '../claims/head-start.js';
import { describeJob, MAX_REMEMBERED_JOBS } from '../claims/job-run.js';
import { CallQueues } from './call-queues.js';
import type { ControlWatch } from './control-watch.js';
import { needsAttention, type Control } from './control.js';
import type { Cursor } from './cursor.js';
import { DurableCall } from './durable-call.js';
import { DurableProgress, type DurableContext, type DurableRequest } from './durable-progress.js';
import { JobControls } from './job-controls.js';
import { rerunTicks } from './rerun.js';

const REFRESH_INTERVAL_MS = 60_000;

/** Runs the ticks and reruns of an application's durable jobs. */
export class DurableJobs implements DurableContext {
  readonly lastFinished = new ForgetfulMap<string, Cursor>(MAX_REMEMBERED_JOBS);
  readonly calls: CallQueues;
  readonly #rerunning = new Set<string>();

  constructor(
    readonly runtime: LockRuntime,
    readonly wallClock: () => number,
    readonly headStart: HeadStart,
    readonly controlWatch: ControlWatch,
  ) {
    this.calls = new CallQueues(runtime.engine.clock);
  }

  run<T>(backend: Backend, request: DurableRequest<T>): Promise<T | undefined> {
    const progress = new DurableProgress(this, backend, request);
    return this.runtime.engine.tasks.run(describeJob(request.job), (isInterrupted) =>
      this.calls.run(backend, progress.id, new DurableCall(progress, isInterrupted)),
    );
  }

  /**
   * Reads the cursor periodically, and at shutdown. That recreates a lost cursor before the next tick, which could
   * otherwise be missed without a trace. Never rejects.
   */
  async keepCursor(backend: Backend, request: DurableRequest<unknown>, atOnce: boolean): Promise<void> {
    const { clock, shutdown, tasks } = this.runtime.engine;
    for (let isDue = atOnce; !shutdown.announced.aborted; isDue = false) {
      if (!isDue) await sleep(clock, REFRESH_INTERVAL_MS, { keepAlive: false, until: shutdown.announced });
      const progress = new DurableProgress(this, backend, request);
      // The next tick reports a failure.
      await tasks.run(describeJob(progress.job), () => progress.refresh()).catch(() => undefined);
    }
  }

  /** The watch repeats the request without its tick, so that it stays within the request's horizon. */
  onControl({ id, backend, request }: DurableProgress<unknown>, control: Control | undefined): void {
    const stop = this.runtime.engine.shutdown.announced;
    const look = () => this.#look(backend, { ...request, tick: undefined, since: undefined, stop }, control?.paused);
    const isWatched = needsAttention(control) && !request.isStopped();
    this.controlWatch.set(backend, id, request.horizon, isWatched ? look : undefined);
  }

  async #look(backend: Backend, request: DurableRequest<unknown>, pausedSince: number | undefined): Promise<void> {
    const { events, tasks } = this.runtime.engine;
    const progress = new DurableProgress(this, backend, request);
    const control = await new JobControls(progress.storedUntil(() => true)).read();
    this.onControl(progress, control);
    if (progress.isHalted || control?.paused !== undefined) return;
    const report = (error: unknown): void => {
      if (!progress.isStopping) events.onError?.(error, 'job');
    };
    if (pausedSince !== undefined) this.run(backend, request).catch(report);
    if (!control?.rerun || this.#rerunning.has(progress.id)) return;
    this.#rerunning.add(progress.id);
    void tasks
      .run(describeJob(request.job), (isInterrupted) => rerunTicks(progress, isInterrupted))
      .catch(report)
      .finally(() => this.#rerunning.delete(progress.id));
  }
}
