import { isLockError, LockErrorCode, type Lock } from '../../../../lib/index.js';
import { inMs } from '../../../support/time.js';
import type { Environment } from '../../environment.js';
import type { Process } from '../../model/process.js';
import { findViolation, type Workload } from '../workload.js';
import { HISTORY_INVARIANTS, STATE_INVARIANTS, type History, type Holder } from './invariants.js';
import { DETACHED_TTL_MS, plans, type Stage } from './plan.js';

const REFUSALS: readonly LockErrorCode[] = [
  LockErrorCode.Contended,
  LockErrorCode.Unavailable,
  LockErrorCode.Lost,
  LockErrorCode.Shutdown,
];

/** Stores with sessions cannot detach a lock. */
function restrict(environment: Environment): Environment {
  return { ...environment, store: environment.store === 'session' ? 'queue' : environment.store };
}

/** Locks that pass from process to process, and compete with each other. */
export const detachWorkloads = plans.map((chains): Workload => {
  const workload: Workload = (world) => {
    const history: History = { world, holders: [], detachments: [] };
    for (const { keys, first } of chains) {
      start(history, first, ({ locks }) =>
        locks.withLock(keys, { ttl: inMs(first.ttl) }, (lock) => hold(history, first, lock)),
      );
    }
    return {
      afterStep: () => findViolation(STATE_INVARIANTS, history),
      atEnd: () => findViolation(HISTORY_INVARIANTS, history),
    };
  };
  return Object.assign(workload, { restrict });
});

function start({ world }: History, stage: Stage, call: (process: Process) => Promise<void>): void {
  const process = world.process(stage.process);
  world.spawn('a holder', async () => {
    await process.host.sleep(stage.delay);
    if (process.host.crashed) return;
    await call(process).catch((error: unknown) => {
      if (!isLockError(error) || !REFUSALS.includes(error.code)) throw error;
      if (error.code === LockErrorCode.Shutdown && process.shutdownAt === Infinity) throw error;
      process.host.log(String(error));
    });
  });
}

async function hold(history: History, stage: Stage, lock: Lock, predecessor?: Holder): Promise<void> {
  const { host } = history.world.process(stage.process);
  const name = `#${history.holders.length + 1}`;
  const holder = { name, process: host.name, lock, token: lock.fencingToken, predecessor };
  history.holders.push(holder);
  host.log(`${name} holds ${lock.key}${predecessor ? ` after ${predecessor.name}` : ''}`);
  await host.sleep(stage.work);
  if (stage.resumers.length === 0) return;

  const handle = await lock.detach(DETACHED_TTL_MS);
  host.log(`${name} has detached`);
  history.detachments.push({ holder, delays: stage.resumers.map(({ delay }) => delay) });
  for (const next of stage.resumers) {
    start(history, next, async ({ locks }) => {
      const resumed = await locks.resume(handle, { ttl: inMs(next.ttl) });
      await hold(history, next, resumed, holder).finally(() => resumed.release());
    });
  }
}
