import type { LockService } from 'nestjs-distributed-lock';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { post } from './client.js';
import { canPause, type Cluster } from './cluster.js';
import type { Demo, DemoEvent, Instance, Protection, RunResult, Scenario, ScenarioName } from './demo-contract.js';
import { Narrator } from './narrator.js';
import type { Partner } from './partner.js';
import type { Outcome, Play, Run } from './play.js';
import { Reporter } from './reporter.js';
import { Visitor } from './visitor.js';
import { clusterCron } from '../scenarios/cluster-cron.js';
import { flashSale } from '../scenarios/flash-sale.js';
import { paymentCallback } from '../scenarios/payment-callback.js';
import { settlement } from '../scenarios/settlement.js';
import { transfer } from '../scenarios/transfer.js';

const INSTANCES = 3;
const RUN_TIMEOUT_MS = 180_000;

/** The components of an open demo. */
export interface Parts extends Pick<Run, 'db' | 'quick' | 'paced'> {
  readonly locks: LockService;
  /** Whether the store accepts a job with `catchUp` or `retries`. */
  readonly hasJobProgress: boolean;
  readonly partner: Partner;
  readonly cluster: Cluster;
  readonly listeners: Set<(event: DemoEvent) => void>;
  readonly report: (event: DemoEvent) => void;
}

/** Runs the scenarios, one at a time. */
export class PlayedDemo implements Demo {
  readonly #plays: readonly Play[];
  readonly #closed = new AbortController();
  readonly #visitor: Visitor;
  #running: Promise<RunResult> | undefined;

  constructor(
    private readonly parts: Parts,
    private readonly end: () => Promise<void>,
  ) {
    this.#visitor = new Visitor({ ...parts, step: (text) => parts.report({ type: 'step', text }) });
    this.listen((event) => this.#visitor.onEvent(event));
    const { fencing } = parts.locks.guarantees();
    this.#plays = [flashSale, paymentCallback, clusterCron, transfer, settlement].map((play) => ({
      ...play,
      protections: play.protections.map(({ needsFencing, needsJobProgress, pauses, ...protection }) => {
        if (pauses && !canPause())
          return { ...protection, unavailable: 'it pauses a process, which this system cannot do' };
        if (needsFencing && fencing === 'none')
          return { ...protection, unavailable: 'this store has no fencing tokens' };
        if (needsJobProgress && !parts.hasJobProgress)
          return { ...protection, unavailable: "this store does not keep a job's progress through restarts" };
        return protection;
      }),
    }));
  }

  get scenarios(): readonly Scenario[] {
    return this.#plays;
  }

  get instances(): readonly Instance[] {
    return this.parts.cluster.instances;
  }

  get url(): string {
    return this.parts.cluster.url;
  }

  listen(listener: (event: DemoEvent) => void): () => void {
    this.parts.listeners.add(listener);
    return () => this.parts.listeners.delete(listener);
  }

  async run(scenario: ScenarioName, name: string, signal?: AbortSignal): Promise<RunResult> {
    const play = this.#plays.find((each) => each.name === scenario);
    const protection = play?.protections.find((each) => each.name === name);
    if (!play || !protection) throw new Error(`There is no scenario "${scenario}" with a strategy "${name}".`);
    if (protection.unavailable !== undefined) throw new Error(`${scenario}, ${name}: ${protection.unavailable}.`);
    signal?.throwIfAborted();
    if (this.#running) throw new Error('A run is in progress. Wait for it, or abort it with its signal.');
    try {
      return await (this.#running = this.#run(play, protection, signal));
    } finally {
      this.#running = undefined;
    }
  }

  async #run(play: Play, { name, faultExpected }: Protection, signal?: AbortSignal): Promise<RunResult> {
    const { report, cluster } = this.parts;
    report({ type: 'started', scenario: play.name, protection: name });
    const narrator = new Narrator(cluster.instances, (text) => report({ type: 'step', text }));
    const stopNarrating = this.listen((event) => event.type === 'instance' && narrator.onInstance(event));
    cluster.onAcquired = (acquisition) => narrator.onAcquired(acquisition);
    try {
      await this.#fillCluster();
      const start = performance.now();
      const { figures, faults, problems: others = [] } = await this.#play(play, name, narrator, signal);
      const { deeds } = this.#visitor;
      const after = deeds.size > 0 ? `, after ${[...deeds].join(' and ')}` : '';
      const cause = narrator.hasPausedHolderLost ? ': a paused holder lost its lock (see Settlement)' : after;
      const surprise =
        faults > 0 ? `a fault occurred despite the protection${cause}` : `the expected fault did not occur${after}`;
      const problems = faults > 0 === faultExpected ? others : [...others, surprise];
      const seconds = Number(((performance.now() - start) / 1_000).toFixed(2));
      const result = {
        scenario: play.name,
        protection: name,
        figures,
        faults,
        problems,
        ok: problems.length === 0,
        seconds,
      };
      report({ type: 'finished', result });
      return result;
    } finally {
      await this.#visitor.end();
      stopNarrating();
      cluster.onAcquired = undefined;
    }
  }

  async #play(play: Play, protection: string, narrator: Narrator, given?: AbortSignal): Promise<Outcome> {
    const { report, cluster, locks } = this.parts;
    const end = new AbortController();
    const tooLong = new Error(`${play.name}, ${protection}: the run did not end within ${RUN_TIMEOUT_MS / 1_000} s`);
    const limit = setTimeout(() => end.abort(tooLong), RUN_TIMEOUT_MS);
    const signal = AbortSignal.any([end.signal, this.#closed.signal, ...(given ? [given] : [])]);
    // Every request in flight listens to it.
    setMaxListeners(Infinity, signal);
    const reporter = new Reporter(locks, narrator, report);
    // Without instances, the run would wait forever for responses and ticks.
    const ignore = this.listen(({ type }) => {
      const gone = cluster.instances.every(({ state }) => state === 'killed' || state === 'stopped');
      if (type === 'instance' && gone) end.abort(new Error('All instances have exited. The next run starts new ones.'));
    });
    const run: Run = {
      ...this.parts,
      signal,
      step: (text) => {
        // A response can still arrive after the run has ended.
        if (!signal.aborted) report({ type: 'step', text });
      },
      watch: (watched) => {
        reporter.watch(watched);
        this.#visitor.watch(watched.locks);
      },
      post: (path, body, options) => {
        const answer = reporter.count(post(`${cluster.url}/${path}`, body, { ...options, signal }));
        // An aborted run does not await its pending requests.
        answer.catch(() => undefined);
        return answer;
      },
    };
    try {
      return await play.play(run, protection);
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      clearTimeout(limit);
      ignore();
      // Cancel whatever is still running after an error.
      end.abort();
      this.parts.partner.reset();
      await Promise.all([reporter.end(), this.#visitor.end()]);
    }
  }

  /** Resumes paused instances and replaces missing ones. */
  async #fillCluster(): Promise<void> {
    const { cluster } = this.parts;
    for (const { name } of cluster.instances) cluster.resume(name);
    // A run that was stopped can leave an instance that is still starting or exiting.
    while (cluster.instances.some(({ state }) => state !== 'running' && state !== 'paused')) await sleep(20);
    await Promise.all(Array.from({ length: INSTANCES - cluster.instances.length }, () => this.start()));
  }

  kill(instance: string): Promise<void> {
    return this.#visitor.act('kill', instance);
  }

  stop(instance: string): Promise<void> {
    return this.parts.cluster.stop(instance);
  }

  pause(instance: string): Promise<void> {
    return this.#visitor.act('pause', instance);
  }

  resume(instance: string): void {
    this.parts.cluster.resume(instance);
  }

  start(): Promise<Instance> {
    return this.parts.cluster.start();
  }

  async close(): Promise<void> {
    this.#closed.abort(new Error('The demo was closed'));
    await this.#running?.catch(() => undefined);
    await this.end();
  }
}
