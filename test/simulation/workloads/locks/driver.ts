import { AsyncLocalStorage } from 'node:async_hooks';
import { HAND_OFF_BITS, leaseDeadline } from '../../../../lib/core/contract/index.js';
import { isLockError, LockErrorCode, type AcquireOptions, type Lock } from '../../../../lib/index.js';
import { inMs } from '../../../support/time.js';
import type { Process } from '../../model/process.js';
import type { Grant } from '../../model/store-server.js';
import type { World } from '../../model/world.js';
import { FencedCounter, type Snapshot } from './fenced-counter.js';
import { BASE_OPTIONS, type CallOptions, type CallPlan, type Plan, type Step } from './plan.js';
import { ancestorsWith, isExclusive, isRevoked, mayReenter, type Call, type Holder, type Records } from './records.js';

const CALLBACK_ERROR = new Error('the callback failed');
const ABORT_REASON = new Error('the caller gave up');
const OBSERVED_EVENTS = ['acquired', 'contended', 'unavailable', 'renewed', 'released', 'lost'] as const;
const DEADLOCK_TIMEOUT_MS = 5_000;

/** Stands for the request context of an application. */
const context = new AsyncLocalStorage<Call>();

/** Carries out a plan through `LockService` and records what happens. It judges nothing. */
export class Driver {
  readonly records: Records;
  readonly #snapshots = new Map<Holder, Map<string, Snapshot>>();

  constructor(
    private readonly world: World,
    private readonly plan: Plan,
  ) {
    const { faults } = world.environment;
    const undisturbed = faults.length === 0 && plan.forcedReleases.length === 0;
    this.records = { world, undisturbed, calls: [], holders: [], counters: new Map(), notifications: [] };
  }

  start(): void {
    const { world, plan } = this;
    for (const { locks } of world.processes) {
      for (const event of OBSERVED_EVENTS) {
        locks.on(event, ({ template }) => {
          this.#notified(event, this.records.calls.find(({ name }) => name === template) as Call);
        });
      }
    }
    for (const { process: index, at, calls } of plan.bursts) {
      const process = world.process(index);
      world.spawn(`the calls at ${at}`, async () => {
        await process.host.sleep(at);
        await Promise.all(calls.map((call) => this.#call(process, call, [])));
      });
    }
    for (const { process: index, at, key } of plan.forcedReleases) {
      const { host, locks } = world.process(index);
      world.spawn('forceRelease', async () => {
        await host.sleep(at);
        host.log(`forceRelease(${key})`);
        await locks.forceRelease(key).catch((error: unknown) => expectCode(error, LockErrorCode.Unavailable));
      });
    }
  }

  /** Records how long each holder believes its lease to last. */
  sampleLeases(): void {
    const { now } = this.world.timeline;
    for (const holder of this.records.holders) {
      // Asking an expired lock would make it notice its loss, and hide an engine that does not notice by itself.
      if (holder.releasedAt === Infinity && now < holder.validUntil) holder.validUntil = now + holder.lock.remaining();
    }
  }

  async #call(process: Process, plan: CallPlan, ancestors: readonly Holder[]): Promise<void> {
    const { host } = process;
    if (host.crashed) return;
    const options = this.#optionsOf(plan, ancestors);
    const call: Call = {
      name: `#${this.records.calls.length + 1}`,
      process,
      keys: plan.method === 'withLock' ? [...new Set(plan.keys)] : plan.keys.slice(0, 1),
      options,
      isManual: plan.method !== 'withLock',
      handlesContention: plan.method === 'withLock' ? options.onContended !== 'throw' : plan.method === 'tryAcquire',
      signal: abortSignal(process, options.abortAfter),
      ancestors,
      calledAt: host.now(),
      waitEndedAt: Infinity,
    };
    this.records.calls.push(call);
    host.log(describeCall(call, plan));
    try {
      call.outcome = await context.run(call, () => this.#invoke(call, plan));
    } catch (error) {
      call.outcome = outcomeOf(error);
    }
    call.waitEndedAt = Math.min(call.waitEndedAt, host.now());
    host.log(`${call.name} settles: ${call.outcome}`);
  }

  #optionsOf(plan: CallPlan, ancestors: readonly Holder[]): CallOptions {
    const options = { ...BASE_OPTIONS, ...this.plan.defaults, ...plan.options };
    options.minHold = Math.min(options.minHold, options.maxHold);
    if (plan.method !== 'withLock') {
      options.reentrant = false;
      options.onLost = 'report';
    }
    // Nested calls take keys in any order. Only a timeout resolves such deadlocks.
    if (ancestors.length > 0) {
      options.wait = Math.min(options.wait, DEADLOCK_TIMEOUT_MS);
    }
    return options;
  }

  async #invoke(call: Call, { method, keys, steps }: CallPlan): Promise<string> {
    const { locks } = call.process;
    if (method === 'withLock') {
      const { reentrant, onLost, awaitRelease, onContended: policy } = call.options;
      const onContended = policy === 'fallback' ? () => LockErrorCode.Contended : policy;
      const options = { ...acquireOptions(call), reentrant, onLost, awaitRelease, onContended };
      const result = await locks.withLock<string | undefined>(keys, options, (lock) =>
        this.#hold(this.#recordHolder(call, lock), steps),
      );
      return result ?? LockErrorCode.Contended;
    }

    const lock = await locks[method](keys[0] as string, acquireOptions(call));
    if (lock === null) return LockErrorCode.Contended;
    try {
      // A handle belongs to no call chain, so nothing can be nested in it.
      const ownSteps = steps.filter(({ kind }) => kind !== 'call');
      return await this.#hold(this.#recordHolder(call, lock), ownSteps);
    } finally {
      await lock.release();
    }
  }

  #recordHolder(call: Call, lock: Lock): Holder {
    const { host } = call.process;
    const now = host.now();
    const token = lock.fencingToken;
    const holder: Holder = {
      call,
      lock,
      token,
      startedAt: now,
      validAtStart: lock.held,
      grants: this.#possibleGrants(call, token),
      validUntil: now + lock.remaining(),
      extendedUntil: 0,
      lostAt: Infinity,
      interruptedAt: Infinity,
      releasedAt: Infinity,
    };
    call.holder = holder;
    call.waitEndedAt = now;
    this.records.holders.push(holder);
    host.log(`${call.name} holds until ${holder.validUntil}, token ${token}`);
    const onAbort = (): void => {
      holder[isLockError(lock.signal.reason, LockErrorCode.Shutdown) ? 'interruptedAt' : 'lostAt'] = host.now();
      host.log(`${call.name} ${String(lock.signal.reason)}`);
      this.#notified('abort', call);
    };
    // A shutdown can interrupt a hold before the call has its last key, or before it reenters the hold.
    if (lock.signal.aborted) onAbort();
    else lock.signal.addEventListener('abort', onAbort);
    return holder;
  }

  #possibleGrants(call: Call, token: bigint): Grant[] {
    const { host } = call.process;
    const { keys } = call;
    const grants = this.world.server.grants.filter(({ process, key }) => process === host.name && keys.includes(key));
    // A reentered hold can carry the token of another reader of its key, which it got in a call with several keys.
    const isOwnToken = isExclusive(call) || !mayReenter(call);
    const named = grants.find(({ fence }) => isOwnToken && fence === token >> HAND_OFF_BITS);
    return grants.filter((grant) => (grant.key === named?.key ? grant === named : grant.expiresAt > host.now()));
  }

  /** Acts as a careless holder, who ignores the loss of the lock and relies on the fence. */
  async #hold(holder: Holder, steps: readonly Step[]): Promise<string> {
    const snapshots = this.#readCounters(holder);
    try {
      for (const step of steps) await this.#perform(holder, step);
      for (const [key, snapshot] of snapshots) this.#counter(key).increment(holder.token, snapshot);
      holder.outcome = 'returned';
      return holder.outcome;
    } finally {
      holder.outcome ??= 'threw';
      this.#recordRelease(holder);
    }
  }

  async #perform(holder: Holder, step: Step): Promise<unknown> {
    const { call, lock } = holder;
    const start = (awaited: boolean, task: () => Promise<void>) =>
      awaited ? task() : this.world.spawn(`${step.kind} in ${call.name}`, task);
    switch (step.kind) {
      case 'work':
        return call.process.host.sleep(step.duration);
      case 'extend':
        return start(step.awaited, () => extend(holder, step.duration));
      case 'call':
        return start(step.awaited, () => this.#call(call.process, step.call, [holder, ...call.ancestors]));
      case 'release':
        this.#recordRelease(holder);
        return lock.release();
      case 'throw':
        throw CALLBACK_ERROR;
    }
  }

  #recordRelease(holder: Holder): void {
    if (holder.releasedAt !== Infinity) return;
    const { host } = holder.call.process;
    holder.releasedAt = host.now();
    host.log(`${holder.call.name} releases`);
  }

  #readCounters(holder: Holder): Map<string, Snapshot> {
    const snapshots = new Map<string, Snapshot>();
    for (const key of isExclusive(holder.call) ? holder.call.keys : []) {
      const snapshot = this.#read(holder, key);
      if (snapshot !== undefined) snapshots.set(key, snapshot);
    }
    this.#snapshots.set(holder, snapshots);
    return snapshots;
  }

  /** A reentrant call continues the update that its running ancestor has begun. */
  #read(holder: Holder, key: string): Snapshot | undefined {
    const { call, token } = holder;
    if (!mayReenter(call, [key])) return this.#counter(key).read(token);
    // The fresh token of a further key would carry the ancestor's stale value past the fence.
    if (call.keys.length > 1 && isRevoked(holder, key)) return undefined;
    const [ancestor] = ancestorsWith(call, key);
    return ancestor?.releasedAt === Infinity ? this.#snapshots.get(ancestor)?.get(key) : undefined;
  }

  #counter(key: string): FencedCounter {
    const counter = this.records.counters.get(key) ?? new FencedCounter();
    this.records.counters.set(key, counter);
    return counter;
  }

  #notified(event: string, call: Call): void {
    this.records.notifications.push({ event, call, context: context.getStore() });
  }
}

async function extend(holder: Holder, duration: number | undefined): Promise<void> {
  const { call, lock } = holder;
  const { host } = call.process;
  const until = leaseDeadline(host.now(), duration ?? call.options.ttl);
  host.log(`${call.name} extend(${duration ?? ''})`);
  const result = await lock
    .extend(duration && inMs(duration))
    .catch((error: unknown) => expectCode(error, LockErrorCode.Lost, LockErrorCode.Unavailable));
  if (typeof result === 'number') holder.extendedUntil = Math.max(holder.extendedUntil, until);
  host.log(`${call.name} extend settles: ${result}`);
}

function acquireOptions({ name, options, signal }: Call): AcquireOptions {
  const { limit, ttl, wait, renew, minHold, maxHold, maxWaiters } = options;
  const mode = limit === Infinity ? { mode: 'shared' as const } : { permits: limit };
  // The template links events to their call.
  const durations = { ttl: inMs(ttl), minHold: inMs(minHold), maxHold: inMs(maxHold) };
  return { ...durations, wait, renew, maxWaiters, signal, template: name, ...mode };
}

function abortSignal({ host }: Process, delay: number): AbortSignal | undefined {
  if (delay === Infinity) return undefined;
  if (delay === 0) return AbortSignal.abort(ABORT_REASON);
  const controller = new AbortController();
  host.after(delay, () => controller.abort(ABORT_REASON));
  return controller.signal;
}

function outcomeOf(error: unknown): string {
  if (error === CALLBACK_ERROR) return 'threw';
  if (error === ABORT_REASON) return 'aborted';
  if (isLockError(error)) return error.code;
  throw error;
}

/** Returns the code of an expected error, and rethrows any other. */
function expectCode(error: unknown, ...codes: LockErrorCode[]): LockErrorCode {
  if (isLockError(error) && codes.includes(error.code)) return error.code;
  throw error;
}

function describeCall({ name, keys, options, ancestors: [parent] }: Call, { method }: CallPlan): string {
  const shown = (Object.keys(options) as (keyof CallOptions)[])
    .filter((option) => option === 'ttl' || option === 'wait' || options[option] !== BASE_OPTIONS[option])
    .map((option) => `${option} ${options[option]}`);
  return `${name} ${method}(${keys.join()}) ${shown.join(', ')}${parent ? `, inside ${parent.call.name}` : ''}`;
}
