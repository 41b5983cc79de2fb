import { LockEngine } from '../../../lib/core/engine/lock-engine.js';
import { DEFAULT_LOCK_OPTIONS } from '../../../lib/core/options/index.js';
import { Campaign } from '../../../lib/core/runtime/campaign.js';
import { LockRuntime } from '../../../lib/core/runtime/lock-runtime.js';
import { readModuleOptions, type IdempotencyModuleOptions } from '../../../lib/idempotency/idempotency-options.js';
import { IdempotencyService } from '../../../lib/idempotency/idempotency.service.js';
import {
  IDEMPOTENCY_RUNTIME,
  IdempotencyRuntime,
  IdempotencyRuntimeRef,
} from '../../../lib/idempotency/records/idempotency-runtime.js';
import { JobRunner } from '../../../lib/jobs/job-runner.js';
import { LockService } from '../../../lib/lock.service.js';
import { Candidate, type Participant } from '../../../lib/nest/leaders/candidate.js';
import { LOCK_RUNTIME, LockRuntimeRef } from '../../../lib/nest/runtime-ref.js';
import type { Environment } from '../environment.js';
import type { Host } from './host.js';
import { StoreClient } from './store-client.js';
import type { StoreServer } from './store-server.js';

/** One instance of an application. This is the only part of the simulation that uses more than the public API. */
export class Process {
  readonly locks: LockService;
  readonly store: StoreClient;
  readonly #engine: LockEngine;
  readonly #runtime: LockRuntime;
  #idempotency: IdempotencyRuntime | undefined;
  #closed: Promise<void> | undefined;
  shutdownAt = Infinity;
  shutdownTimeout = 0;
  /** When the first wait of the shutdown had ended, and an application would destroy its providers. */
  destroyedAt = Infinity;
  /** When the second wait had ended, and `close()` was called. */
  closingAt = Infinity;
  /** The error of the wall clock, in ms. */
  clockOffset = 0;

  constructor(
    readonly host: Host,
    server: StoreServer,
    environment: Environment,
  ) {
    this.store = new StoreClient(host, server, environment);
    const stores = new Map([['default', this.store]]);
    this.#engine = new LockEngine({ stores, label: host.name, handOff: environment.handOff, clock: host });
    const defaults = { ...DEFAULT_LOCK_OPTIONS, store: 'default', ttl: environment.ttl };
    this.#runtime = new LockRuntime(this.#engine, defaults, () => this.wallClock());
    this.locks = new LockService(this.#runtime);
  }

  wallClock(): number {
    return this.host.now() + this.clockOffset;
  }

  enableIdempotency(options: IdempotencyModuleOptions): IdempotencyService {
    this.#idempotency = new IdempotencyRuntime(readModuleOptions({ ...options, clock: this.host }));
    return new IdempotencyService(this.#idempotency);
  }

  /** Gives an object with decorated methods what Nest would inject. */
  inject<T extends object>(service: T): T {
    return Object.assign(service, {
      [LOCK_RUNTIME.property]: new LockRuntimeRef(this.#runtime),
      [IDEMPOTENCY_RUNTIME.property]: new IdempotencyRuntimeRef(this.#idempotency),
    });
  }

  /** Does what `@LeaderElection()` does for a provider. Resolves after the shutdown has been announced. */
  elect(key: string, ttl: number, participant: Participant, onError: (error: unknown) => void): Promise<void> {
    const campaign = new Campaign(this.#runtime, key, { ttl: `${ttl}ms` }, '@LeaderElection()');
    const candidate = new Candidate(this.#engine, campaign, (_, error) => onError(error));
    candidate.add(participant);
    return candidate.run();
  }

  /** Makes this an application without HTTP, which gives the others a head start for each tick. */
  becomeWorker(): void {
    JobRunner.of(this.#runtime).headStart.state = () => 'started';
  }

  announceShutdown(): void {
    this.#engine.shutdown.announce();
  }

  get queueCount(): number {
    return this.#engine.queues.all().length;
  }

  shutDown(timeout: number): Promise<void> {
    return (this.#closed ??= this.#shutDown(timeout));
  }

  /** Cuts the process off for good. Its engine is closed, unseen by the store, only to free its timers. */
  crash(): Promise<void> {
    this.host.crashed = true;
    return this.shutDown(0);
  }

  /** Goes through the three waits of a Nest application. There are no hooks to run in between. */
  async #shutDown(timeout: number): Promise<void> {
    this.shutdownAt = this.host.now();
    this.shutdownTimeout = timeout;
    if (timeout > 0) await this.#engine.shutdown.begin(timeout).finishCalls('intact').finished;
    this.destroyedAt = this.host.now();
    if (timeout > 0) await this.#engine.shutdown.begin(timeout).finishCalls('destroyed').finished;
    this.closingAt = this.host.now();
    await this.#engine.close(timeout);
  }
}
