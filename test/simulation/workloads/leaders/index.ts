import type { OnLeadershipAcquired, OnLeadershipLost } from '../../../../lib/index.js';
import { Gate } from '../../../support/time.js';
import type { Process } from '../../model/process.js';
import { findViolation, type Workload } from '../workload.js';
import { HISTORY_INVARIANTS, INVARIANTS, isLeading, type History, type Term } from './invariants.js';
import { plans, type Plan, type PlannedTerm } from './plan.js';

/** After all faults and planned terms have ended. */
const END_AT_MS = 25_000;
const STEADY_TERM: PlannedTerm = { action: 'work', duration: 0, cleanup: 0 };
const PLANNED_FAILURE = new Error('planned failure');

/** One election, with a candidate in every process. */
export const leaderWorkloads = plans.map((plan): Workload => (world) => {
  const history: History = { terms: [], errors: [], endedLeaderless: false };
  const onError = (error: unknown): void => {
    if (error !== PLANNED_FAILURE) history.errors.push(error);
  };
  for (const process of world.processes) {
    world.spawn(`candidate ${process.host.name}`, async () => {
      await process.host.sleep(0);
      await process.elect('leader', plan.ttl, participant(process, plan, history), onError);
    });
  }
  world.spawn('end of the election', async () => {
    await world.sleep(END_AT_MS);
    const running = world.processes.filter(({ shutdownAt }) => shutdownAt === Infinity);
    history.endedLeaderless = running.length > 0 && !history.terms.some(isLeading);
    for (const process of running) process.announceShutdown();
  });
  const check = () => findViolation(INVARIANTS, history);
  return { afterStep: check, atEnd: () => check() ?? findViolation(HISTORY_INVARIANTS, history) };
});

function participant(process: Process, plan: Plan, { terms }: History): OnLeadershipAcquired & OnLeadershipLost {
  const { host } = process;
  let term: Term;
  let planned: PlannedTerm;
  let notified: Gate;
  return {
    async onLeadershipAcquired(lock) {
      planned = plan.terms[terms.length] ?? STEADY_TERM;
      term = { name: `term ${terms.length}`, process, lock, notifications: 0, hasSteppedDown: false };
      notified = new Gate();
      terms.push(term);
      host.log(`${term.name} starts ${JSON.stringify(planned)}`);
      await host.sleep(planned.duration);
      if (planned.action === 'return') return;
      term.hasSteppedDown = planned.action !== 'work';
      if (planned.action === 'throw') throw PLANNED_FAILURE;
      if (planned.action === 'release') await lock.release();
      await notified.pass();
      lock.signal.throwIfAborted();
    },

    async onLeadershipLost() {
      host.log(`${term.name} ends`);
      term.notifications += 1;
      notified.open();
      await host.sleep(planned.cleanup);
    },
  };
}
