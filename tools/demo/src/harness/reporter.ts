import type { LockService } from 'nestjs-distributed-lock';
import { setInterval } from 'node:timers/promises';
import type { FinalReply } from './client.js';
import type { DemoEvent } from './demo-contract.js';
import type { Narrator } from './narrator.js';
import type { Watched } from './play.js';

const POLL_INTERVAL_MS = 100;

/** Polls the state of a run, and reports changes. */
export class Reporter {
  readonly #last = new Map<string, string>();
  readonly #end = new AbortController();
  readonly #answeredBy: Record<string, number> = {};
  #sent = 0;
  #answered = 0;
  #watched: Watched | undefined;
  readonly #polling: Promise<void>;

  constructor(
    private readonly locks: LockService,
    private readonly narrator: Narrator,
    private readonly report: (event: DemoEvent) => void,
  ) {
    this.#polling = this.#pollUntilEnded();
    // The error is rethrown by end().
    this.#polling.catch(() => undefined);
  }

  watch(watched: Watched): void {
    this.#watched = watched;
  }

  /** Counts a request and its response. Requests sent before `watch()` are warm-up, and are not counted. */
  async count(answer: Promise<FinalReply>): Promise<FinalReply> {
    if (this.#watched === undefined) return answer;
    this.#sent += 1;
    const given = await answer;
    this.#answered += 1;
    this.#answeredBy[given.instance] = (this.#answeredBy[given.instance] ?? 0) + 1;
    return given;
  }

  /** Stops polling, after one final poll. */
  async end(): Promise<void> {
    this.#end.abort();
    await this.#polling;
    await this.#poll();
  }

  async #pollUntilEnded(): Promise<void> {
    try {
      for await (const _ of setInterval(POLL_INTERVAL_MS, undefined, { signal: this.#end.signal })) await this.#poll();
    } catch (error) {
      if (!this.#end.signal.aborted) throw error;
    }
  }

  async #poll(): Promise<void> {
    const { locks = [], data, working } = this.#watched ?? {};
    this.#reportIfChanged('requests', {
      type: 'requests',
      sent: this.#sent,
      answered: this.#answered,
      answeredBy: { ...this.#answeredBy },
    });
    if (data) this.#reportIfChanged('data', { type: 'data', now: await data() });
    const before = working?.() ?? [];
    await Promise.all(locks.map((key) => this.#pollLock(key)));
    if (working === undefined) return;
    // One that has begun since may hold a lock that the store has shown as free.
    this.#reportIfChanged('working', { type: 'working', instances: working().filter((name) => before.includes(name)) });
  }

  async #pollLock(key: string): Promise<void> {
    const onHolder = this.narrator.beforeInspection(key);
    // A paused instance may block the store for a while.
    const found = await this.locks.inspect(key).catch(() => null);
    // A strategy without a lock must not appear to have a free one.
    if (found === null || (found === undefined && !this.#last.has(key))) return;
    // Redis has reserved the key for a waiter, whose name it does not know yet.
    if (found !== undefined && found.holder === undefined) return;
    const { holder = null, fencingToken, waiters = 0 } = found ?? {};
    if (holder !== null) onHolder(holder);
    this.#reportIfChanged(key, { type: 'lock', key, holder, fencingToken: fencingToken?.toString() ?? null, waiters });
  }

  #reportIfChanged(subject: string, event: DemoEvent): void {
    const text = JSON.stringify(event);
    if (this.#last.get(subject) === text) return;
    this.#last.set(subject, text);
    this.report(event);
  }
}
