import { ConflictException, Logger } from '@nestjs/common';
import { AsyncLocalStorage } from 'node:async_hooks';
import { IDEMPOTENCY_EVENT_NAMES } from '../../../../lib/core/engine/reporting/idempotency-events.js';
import { Idempotent } from '../../../../lib/idempotency/index.js';
import { DistributedLock, isLockError } from '../../../../lib/index.js';
import { LockScope } from '../../../../lib/nest/interceptors/lock-scope.js';
import { memoryRecords } from '../../../../lib/stores/memory/index.js';
import { inMs } from '../../../support/time.js';
import { recordClient } from '../../model/record-client.js';
import { findViolation, type Workload } from '../workload.js';
import { INVARIANTS, type Call, type History } from './invariants.js';
import { KEYS, LOCK_KEY, MAX_SIZE, plans, type PlannedCall } from './plan.js';

/** After all faults have ended and all abandoned leases have expired. */
const LAST_CALL_AT_MS = 45_000;
const COMMIT_MS = 80;

const OUTCOMES: Record<Call['outcome'], (name: string) => unknown> = {
  data: (name) => name,
  instance: () => new URLSearchParams(),
  oversized: () => 'x'.repeat(MAX_SIZE),
  refusal: (name) => Promise.reject(new ConflictException(name)),
  error: (name) => Promise.reject(new Error(name)),
};

const currentCall = new AsyncLocalStorage<Call>();

/** Calls of `@Idempotent()` methods, with and without a lock below, followed by one late repeat for each key. */
export const idempotencyWorkloads = plans.map(({ lockTtl, calls: planned }): Workload => (world) => {
  Logger.overrideLogger(false);
  const repeats = KEYS.map((key, process): PlannedCall => ({
    key,
    process,
    at: LAST_CALL_AT_MS,
    duration: 0,
    wait: 0,
    maxHold: Infinity,
    fingerprint: 'usual',
    lock: 'none',
    outcome: 'data',
    commit: 'none',
  }));
  const calls = [...planned, ...repeats].map((call, index): Call => ({
    ...call,
    name: `call ${index}`,
    started: false,
    outcomes: [],
    duplicates: [],
    times: { called: Infinity, bodyEnded: Infinity, ended: Infinity },
  }));
  const history: History = { world, lockTtl, calls, runs: [], recorded: [] };
  connect(history);
  for (const call of calls) world.spawn(call.name, () => currentCall.run(call, () => perform(history, call)));
  return { afterStep: () => undefined, atEnd: () => findViolation(INVARIANTS, history) };
});

/** Connects all processes to one record store, and notes the records and the events of each call. */
function connect({ world, lockTtl, recorded }: History): void {
  const server = memoryRecords({ clock: world.process(0).host });
  const callsByOwner = new Map<string, Call>();
  const complete = server.complete.bind(server);
  server.complete = async (key, owner, ...rest) => {
    const completed = await complete(key, owner, ...rest);
    const call = callsByOwner.get(owner)!;
    if (completed) recorded.push(call);
    else if (!recorded.includes(call)) call.hasLostLease = true;
    return completed;
  };
  for (const process of world.processes) {
    const client = recordClient(process.host, server, world.environment.timeout);
    const records: typeof client = {
      ...client,
      complete(key, owner, ...rest) {
        callsByOwner.set(owner, currentCall.getStore()!);
        return client.complete(key, owner, ...rest);
      },
    };
    const idempotency = process.enableIdempotency({ records, lockTtl, maxSize: MAX_SIZE });
    for (const name of IDEMPOTENCY_EVENT_NAMES) {
      idempotency.on(name, (event) => {
        const call = currentCall.getStore()!;
        process.host.log(`${call.name} reports ${name}${'reason' in event ? `: ${event.reason}` : ''}`);
        if ('reason' in event) call.duplicates.push({ reason: event.reason, at: process.host.now() });
        else call.outcomes.push(name);
      });
    }
  }
}

async function perform({ world, runs }: History, call: Call): Promise<void> {
  const { name, key, lock, wait, maxHold, fingerprint, outcome, commit, times } = call;
  const process = world.process(call.process);
  const { host } = process;
  class Service {
    async run(): Promise<unknown> {
      host.log(`${name} starts its body`);
      call.started = true;
      runs.push(call);
      await host.sleep(call.duration);
      times.bodyEnded = host.now();
      return OUTCOMES[outcome](name);
    }
  }
  const decorators: MethodDecorator[] = [
    Idempotent(() => key, {
      name: 'run',
      shared: true,
      wait: inMs(wait),
      maxHold: inMs(maxHold),
      fingerprint: () => fingerprint,
    }),
  ];
  if (lock !== 'none') {
    const onContended = lock === 'conflict' ? () => Promise.reject(new ConflictException()) : lock;
    decorators.push(DistributedLock(() => LOCK_KEY, { ttl: 3_000, wait: 100, onContended }) as MethodDecorator);
  }
  const descriptor = Object.getOwnPropertyDescriptor(Service.prototype, 'run');
  Object.defineProperty(Service.prototype, 'run', Reflect.decorate(decorators, Service.prototype, 'run', descriptor));

  const run = async (): Promise<unknown> => {
    const result = process.inject(new Service()).run();
    [call.settled] = await Promise.allSettled([result]);
    return result;
  };
  const runAsHandler = async (): Promise<unknown> => {
    const scope = LockScope.around(Reflect.get(Service.prototype, 'run'));
    let hasCommitted = false;
    try {
      const result = await new Promise((resolve) => scope.open(() => resolve(run())));
      await host.sleep(COMMIT_MS);
      if (commit === 'fails') throw new Error('the commit failed');
      hasCommitted = true;
      return result;
    } finally {
      await scope.close(hasCommitted);
    }
  };

  await host.sleep(call.at);
  host.log(`${name} ${JSON.stringify({ key, lock, wait, maxHold, fingerprint, outcome, commit })}`);
  times.called = host.now();
  call.received = await (commit === 'none' ? run() : runAsHandler()).catch((error: unknown) =>
    isLockError(error) ? error.code : (error as Error).message,
  );
  times.ended = host.now();
  host.log(`${name} receives ${String(call.received).slice(0, 40)}`);
}
