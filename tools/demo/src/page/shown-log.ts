import type { DemoEvent } from '../harness/demo.contract.js';
import { isAboutJobs } from '../scenarios/cluster-cron.js';

type Log = Extract<DemoEvent, { type: 'log' }>;

/**
 * A line that an instance has logged, as the page shows it: without what Nest puts before it.
 *
 * @param started the event that began the last run
 * @returns `undefined` for a line of a stack, and for one that has nothing to do with the scenario
 */
export function shownLog(log: Log, started: DemoEvent | undefined): Log | undefined {
  const [, text] = /^\[Nest\].*?\[\w+\] (.*)/.exec(log.text) ?? [];
  if (text === undefined) return undefined;
  // The jobs go on during all scenarios.
  const showsJobs = started?.type === 'started' && started.scenario === 'cluster-cron';
  return isAboutJobs(text) && !showsJobs ? undefined : { ...log, text };
}
