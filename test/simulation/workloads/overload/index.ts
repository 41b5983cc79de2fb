import { DEFAULT_HAND_OFF } from '../../../../lib/core/engine/holding/hand-off.js';
import { isLockError, LockErrorCode } from '../../../../lib/index.js';
import type { Environment } from '../../environment.js';
import type { Process } from '../../model/process.js';
import type { World } from '../../model/world.js';
import { findViolation, type Workload } from '../workload.js';
import { describeRates, INVARIANTS, type Call, type History } from './invariants.js';
import { plans, type Kind, type Plan } from './plan.js';

const WAIT_MS = 1_000;
const TTL_MS = 30_000;
/** Completions count from the time at which the first callers have timed out. */
const MEASURED = { from: 1_200, to: 4_200 };
const STALL_AT_MS = 500;
/** The arrivals, as a multiple of what the key could serve if each turn took only a round trip and a hold. */
const OVERLOAD = 5;
const END = new Error('the load has ended');

/**
 * Calls arrive faster than a key can serve them. Each is made twice: with a timeout, and on another key without one.
 * The second key shows what the first could complete.
 */
export const overloadWorkloads = plans.map((plan): Workload => {
  // Only a queue in the store is fair to several processes or modes, at any load.
  const needsQueue = plan.processes > 1 || new Set(plan.kinds).size > 1;
  const restrict = (drawn: Environment): Environment => ({
    ...drawn,
    store: needsQueue && drawn.store === 'polling' ? 'queue' : drawn.store,
    processes: plan.processes,
    handOff: { ...DEFAULT_HAND_OFF, max: plan.handOffs },
    latency: plan.roundTrip / 2,
    timeout: 1_000,
    faults: Array.from({ length: plan.stall > 0 ? plan.processes : 0 }, (_, process) => ({
      kind: 'stalled replies',
      process,
      at: STALL_AT_MS,
      duration: plan.stall,
    })),
  });
  return Object.assign((world: World) => start(world, plan), { restrict });
});

function start(world: World, plan: Plan): ReturnType<Workload> {
  const { processes, timeline } = world;
  const history: History = { impatient: [], patient: [] };
  const holders = Math.max(2, ...plan.kinds.map(({ options }) => options.permits ?? 1));
  const interval = (processes.length * (plan.roundTrip + plan.hold)) / (holders * OVERLOAD);
  timeline.log('plan', JSON.stringify(plan));

  async function call(process: Process, kind: Kind, key: keyof History, signal: AbortSignal): Promise<void> {
    const mayMeetStall = plan.stall > 0 && timeline.now < STALL_AT_MS + plan.stall;
    const record: Call = { process: process.host.name, kind: kind.name, mayMeetStall, isMeasured: false };
    const id = history[key].push(record);
    const digit = Math.floor(timeline.random.between(0, 10));
    const keys = kind.keys.map((each) => `${key}:${each.replace('<id>', `${id}`).replace('<digit>', `${digit}`)}`);
    const wait = key === 'patient' ? { wait: Infinity, signal } : { wait: WAIT_MS };
    const options = { ...kind.options, ...wait, ttl: `${TTL_MS + (id % (kind.ttls ?? 1))}ms` };
    try {
      await process.locks.withLock(keys, options, async () => {
        await process.host.sleep(plan.hold);
        record.isMeasured = MEASURED.from <= timeline.now && timeline.now < MEASURED.to;
      });
    } catch (error) {
      if (error !== END && !isLockError(error, LockErrorCode.Contended)) record.error = error;
    }
  }

  for (const process of processes) {
    world.spawn(`the calls of ${process.host.name}`, async () => {
      const end = new AbortController();
      const calls: Promise<void>[] = [];
      for (let index = 0, at = timeline.random.between(0, interval); at < MEASURED.to; index += 1) {
        if (at > timeline.now) await process.host.sleep(at - timeline.now);
        const kind = plan.isRandom ? timeline.random.pick(plan.kinds) : plan.kinds[index % plan.kinds.length]!;
        calls.push(call(process, kind, 'impatient', end.signal), call(process, kind, 'patient', end.signal));
        at += interval * timeline.random.between(0.5, 1.5);
      }
      end.abort(END);
      await Promise.all(calls);
    });
  }

  return {
    afterStep: () => undefined,
    atEnd() {
      timeline.log('result', describeRates(history));
      return findViolation(INVARIANTS, history);
    },
  };
}
