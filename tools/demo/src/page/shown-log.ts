import type { DemoEvent } from '../harness/demo-contract.js';
import { isAboutJobs } from '../scenarios/cluster-cron.js';

type Log = Extract<DemoEvent, { type: 'log' }>;

/**
 * Strips Nest's prefix from a log line, for display on the page.
 *
 * @param started the event that began the last run
 * @returns `undefined` for stack traces and for lines unrelated to the scenario
 */
export function shownLog(log: Log, started: DemoEvent | undefined): Log | undefined {
  const [, text] = /^\[Nest\].*?\[\w+\] (.*)/.exec(log.text) ?? [];
  if (text === undefined) return undefined;
  // The cron jobs keep running during all scenarios.
  const showsJobs = started?.type === 'started' && started.scenario === 'cluster-cron';
  return isAboutJobs(text) && !showsJobs ? undefined : { ...log, text };
}
