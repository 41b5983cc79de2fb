import { ConflictException, NotFoundException, ServiceUnavailableException } from '@nestjs/common';
import { LockException } from 'nestjs-distributed-lock';
import { concat, defer, from, Subject, type Observable } from 'rxjs';
import type { Demo, DemoEvent, RunResult, ScenarioName } from '../harness/demo-contract.js';
import { openDemo } from '../harness/open-demo.js';
import type { PageEvent, PageSettings, PageState } from './page-contract.js';
import { shownLog } from './shown-log.js';

const INSTANCES = 3;

/** The server-side state of the page: the open demo, its events and its results. */
export class Stage {
  readonly #liveEvents = new Subject<PageEvent>();
  /** The events of the last run, or the reason why the store has not opened, replayed to tabs that connect later. */
  #past: PageEvent[] = [];
  #results: RunResult[] = [];
  #demo: Demo | undefined;
  /** Aborts the runs in progress. */
  #end: AbortController | undefined;
  #store: string;
  #waiting: string | null = null;
  /** Resolves when the last switch of the store has succeeded or failed. */
  #opened = Promise.resolve();

  constructor(private readonly settings: PageSettings) {
    this.#store = settings.store;
  }

  /** Emits the current state, the events of the last run, and then live events. */
  readonly events: Observable<PageEvent> = defer(() => concat(from([this.state, ...this.#past]), this.#liveEvents));

  get state(): PageState {
    const { scenarios = [], instances = [] } = this.#demo ?? {};
    return {
      type: 'state',
      store: this.#store,
      stores: Object.keys(this.settings.stores),
      waiting: this.#waiting,
      busy: this.#end !== undefined,
      scenarios,
      instances,
      results: this.#results,
    };
  }

  /** @throws ServiceUnavailableException while a store is being opened, or if that has failed */
  get demo(): Demo {
    if (this.#demo !== undefined) return this.#demo;
    throw new ServiceUnavailableException(this.#waiting ?? `Could not open ${this.#store}. Select another lock store.`);
  }

  /** Returns {@link demo} once the store is no longer being opened. */
  async openedDemo(): Promise<Demo> {
    await this.#opened;
    return this.demo;
  }

  /** @throws ServiceUnavailableException with installation advice if Redis is missing */
  needRedis(): void {
    try {
      this.settings.needRedis();
    } catch (error) {
      throw new ServiceUnavailableException((error as Error).message);
    }
  }

  /**
   * Starts switching to another lock store, and discards the previous results.
   *
   * @throws ConflictException if a store is already being opened
   */
  open(store: string): void {
    const start = this.settings.stores[store];
    if (start === undefined) throw new NotFoundException(`There is no store "${store}".`);
    if (this.#waiting !== null) throw new ConflictException(this.#waiting);
    this.#store = store;
    this.#opened = this.#during(`Opening ${store} …`, async () => {
      await this.#closeDemo();
      const demo = await openDemo({ store, url: await start(), quick: this.settings.quick, paced: true });
      demo.listen((event) => this.#seen(event));
      try {
        await Promise.all(Array.from({ length: INSTANCES }, () => demo.start()));
      } catch (error) {
        await demo.close().catch(console.error);
        throw error;
      }
      this.#demo = demo;
    });
  }

  /**
   * Starts running strategies in sequence, until all have finished, one fails or {@link stop} is called.
   *
   * @throws ConflictException if a run is already in progress
   */
  start(scenario: ScenarioName, protections: readonly string[]): void {
    if (this.#end !== undefined) throw new ConflictException('Another run is in progress.');
    const { demo } = this;
    this.#end = new AbortController();
    this.#liveEvents.next({ type: 'busy', busy: true });
    void this.#run(demo, scenario, protections, this.#end.signal);
  }

  async #run(demo: Demo, scenario: ScenarioName, protections: readonly string[], signal: AbortSignal): Promise<void> {
    try {
      for (const protection of protections) await demo.run(scenario, protection, signal);
      this.#end = undefined;
      this.#liveEvents.next({ type: 'busy', busy: false });
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
      this.#past = [];
      this.#end = undefined;
      // After close() there is no state to show.
      if (this.#demo !== undefined) this.#liveEvents.next(this.state);
    }
  }

  stop(): void {
    this.#end?.abort();
  }

  async close(): Promise<void> {
    await this.#opened;
    await this.#closeDemo();
  }

  async #closeDemo(): Promise<void> {
    this.stop();
    const demo = this.#demo;
    this.#demo = undefined;
    [this.#past, this.#results] = [[], []];
    await demo?.close();
  }

  async #during(what: string, work: () => Promise<void>): Promise<void> {
    this.#waiting = what;
    this.#liveEvents.next(this.state);
    try {
      await work();
    } catch (error) {
      this.#past = [this.#fail(error)];
    } finally {
      this.#waiting = null;
      this.#liveEvents.next(this.state);
    }
  }

  #fail(error: unknown): PageEvent {
    console.error(error);
    const text = error instanceof LockException ? error.detail : (error as Error).message;
    const event = { type: 'failed', text } as const;
    this.#liveEvents.next(event);
    return event;
  }

  #seen(happened: DemoEvent): void {
    const event = happened.type === 'log' ? shownLog(happened) : happened;
    if (event !== undefined) this.#show(event);
  }

  #show(event: DemoEvent): void {
    // Only the current run is replayed. Instance events are omitted, because the state already lists the instances.
    if (event.type === 'started') {
      this.#past = [];
      // The earlier verdict must not pass for that of a run that is stopped.
      const { scenario, protection } = event;
      this.#results = this.#results.filter((each) => each.scenario !== scenario || each.protection !== protection);
    }
    if (event.type !== 'instance') this.#past.push(event);
    if (event.type === 'finished') this.#results.push(event.result);
    this.#liveEvents.next(event);
  }
}
