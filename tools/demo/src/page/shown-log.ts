import type { DemoEvent } from '../harness/demo-contract.js';

type Log = Extract<DemoEvent, { type: 'log' }>;

/** Strips Nest's prefix from a log line, for display on the page. Returns `undefined` for a line of a stack trace. */
export function shownLog(log: Log): Log | undefined {
  const [, text] = /^\[Nest\].*?\[\w+\] (.*)/.exec(log.text) ?? [];
  return text === undefined ? undefined : { ...log, text };
}
