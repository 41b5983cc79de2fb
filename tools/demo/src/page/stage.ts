import { ConflictException, ServiceUnavailableException } from '@nestjs/common';
import { concat, defer, from, Subject, type Observable } from 'rxjs';
import type { Demo, DemoEvent, RunResult, ScenarioName } from '../harness/demo.contract.js';
import { openDemo } from '../harness/open-demo.js';
import type { PageEvent, PageSettings, PageState } from './page.contract.js';
import { shownLog } from './shown-log.js';
import { Takeovers } from './takeovers.js';

const INSTANCES = 3;

/** The demo that the page plays on, and what people have seen of it. */
export class Stage {
  readonly #news = new Subject<PageEvent>();
  /** Events of the last run, for those who come later. */
  #past: DemoEvent[] = [];
  #results: RunResult[] = [];
  #takeovers = new Takeovers();
  #demo: Demo | undefined;
  /** Ends what runs. */
  #end: AbortController | undefined;
  #store: string;
  #waiting: string | null = null;

  constructor(private readonly settings: PageSettings) {
    this.#store = settings.store;
  }

  /** All that there is to see, from the beginning. */
  readonly events: Observable<PageEvent> = defer(() => concat(from([this.state, ...this.#past]), this.#news));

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

  get demo(): Demo {
    if (this.#demo === undefined) throw new Error('Nothing is open yet.');
    return this.#demo;
  }

  /** @throws ServiceUnavailableException with installation advice if Redis is missing */
  needRedis(): void {
    try {
      this.settings.needRedis();
    } catch (error) {
      throw new ServiceUnavailableException((error as Error).message);
    }
  }

  /** Puts the locks into another store. What was seen on the last one is forgotten. */
  async open(store: string): Promise<void> {
    const start = this.settings.stores[store];
    if (start === undefined) throw new Error(`There is no store "${store}".`);
    if (this.#waiting !== null) throw new Error(this.#waiting);
    this.#store = store;
    await this.#during(`Opening ${store} …`, async () => {
      await this.close();
      const demo = await openDemo({ store, url: await start(), quick: this.settings.quick });
      demo.listen((event) => this.#seen(event));
      await Promise.all(Array.from({ length: INSTANCES }, () => demo.start()));
      this.#demo = demo;
    });
  }

  /**
   * Starts to run ways of a scenario, one after the other, until the last is over, one fails, or {@link stop} ends them.
   *
   * @throws ConflictException while others run; these go on
   */
  start(scenario: ScenarioName, protections: readonly string[]): void {
    if (this.#end !== undefined) throw new ConflictException('Another run goes on.');
    if (this.#waiting !== null) throw new ConflictException(this.#waiting);
    this.#end = new AbortController();
    this.#news.next({ type: 'busy', busy: true });
    void this.#run(scenario, protections, this.#end.signal);
  }

  async #run(scenario: ScenarioName, protections: readonly string[], signal: AbortSignal): Promise<void> {
    try {
      for (const protection of protections) await this.demo.run(scenario, protection, signal);
      this.#end = undefined;
      this.#news.next({ type: 'busy', busy: false });
    } catch (error) {
      if (!signal.aborted) this.#fail(error);
      this.#past = [];
      this.#end = undefined;
      // After close() there is nothing to show instead.
      if (this.#demo !== undefined) this.#news.next(this.state);
    }
  }

  stop(): void {
    this.#end?.abort();
  }

  async close(): Promise<void> {
    this.stop();
    const demo = this.#demo;
    this.#demo = undefined;
    [this.#past, this.#results, this.#takeovers] = [[], [], new Takeovers()];
    await demo?.close();
  }

  async #during(what: string, work: () => Promise<void>): Promise<void> {
    this.#waiting = what;
    this.#news.next(this.state);
    try {
      await work();
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#waiting = null;
      this.#news.next(this.state);
    }
  }

  #fail(error: unknown): void {
    console.error(error);
    this.#news.next({ type: 'failed', text: (error as Error).message });
  }

  #seen(happened: DemoEvent): void {
    const takeover = this.#takeovers.after(happened);
    if (takeover !== undefined) this.#show({ type: 'step', text: takeover });
    const event = happened.type === 'log' ? shownLog(happened, this.#past[0]) : happened;
    if (event !== undefined) this.#show(event);
  }

  #show(event: DemoEvent): void {
    // A run shows itself from its beginning on; which instances there are is part of the state.
    if (event.type === 'started') this.#past = [];
    if (event.type !== 'instance') this.#past.push(event);
    if (event.type === 'finished') {
      const { scenario, protection } = event.result;
      const others = this.#results.filter((each) => each.scenario !== scenario || each.protection !== protection);
      this.#results = [...others, event.result];
    }
    this.#news.next(event);
  }
}
