import type { LockService } from 'nestjs-distributed-lock';
import { setInterval } from 'node:timers/promises';
import type { Answer } from './client.js';
import type { DemoEvent } from './demo.contract.js';
import type { Watched } from './play.js';

const INTERVAL = 100;

/** Looks at a run from time to time, and reports what has changed. */
export class Reporter {
  readonly #last = new Map<string, string>();
  readonly #end = new AbortController();
  readonly #answeredBy: Record<string, number> = {};
  #sent = 0;
  #answered = 0;
  #watched: Watched | undefined;
  readonly #looking: Promise<void>;

  constructor(
    private readonly locks: LockService,
    private readonly report: (event: DemoEvent) => void,
  ) {
    this.#looking = this.#lookOften();
    // Its error comes out at the end.
    this.#looking.catch(() => undefined);
  }

  watch(watched: Watched): void {
    this.#watched = watched;
  }

  /** Counts an answer, unless the scenario has nothing to watch yet: what is sent before warms up the code. */
  async count(answer: Promise<Answer>): Promise<Answer> {
    if (this.#watched === undefined) return answer;
    this.#sent += 1;
    const given = await answer;
    this.#answered += 1;
    this.#answeredBy[given.instance] = (this.#answeredBy[given.instance] ?? 0) + 1;
    return given;
  }

  /** Looks once more, for the last time. */
  async end(): Promise<void> {
    this.#end.abort();
    await this.#looking;
    await this.#look();
  }

  async #lookOften(): Promise<void> {
    try {
      for await (const _ of setInterval(INTERVAL, undefined, { signal: this.#end.signal })) await this.#look();
    } catch (error) {
      if (!this.#end.signal.aborted) throw error;
    }
  }

  async #look(): Promise<void> {
    const { locks = [], data } = this.#watched ?? {};
    this.#tell('requests', {
      type: 'requests',
      sent: this.#sent,
      answered: this.#answered,
      answeredBy: { ...this.#answeredBy },
    });
    if (data) this.#tell('data', { type: 'data', now: await data() });
    await Promise.all(locks.map((key) => this.#lookAtLock(key)));
  }

  async #lookAtLock(key: string): Promise<void> {
    // A paused instance may keep the store from answering for a while.
    const found = await this.locks.inspect(key).catch(() => null);
    if (found === null) return;
    const { holder = null, fencingToken, waiters = 0 } = found ?? {};
    this.#tell(key, { type: 'lock', key, holder, fencingToken: fencingToken?.toString() ?? null, waiters });
  }

  #tell(subject: string, event: DemoEvent): void {
    const text = JSON.stringify(event);
    if (this.#last.get(subject) === text) return;
    this.#last.set(subject, text);
    this.report(event);
  }
}
