import type { Environment } from '../environment.js';
import type { World } from '../model/world.js';

/** Yields a description of each violation of one invariant. */
export type Invariant<Subject> = (subject: Subject) => Iterable<string>;

export interface Violation {
  readonly invariant: string;
  readonly detail: string;
}

/** Checks the invariants of a running workload. */
export interface Checker {
  /** Called whenever a timer and its promise reactions have run. */
  afterStep(): Violation | undefined;
  /** Called when all tasks have finished and the store has become idle. */
  atEnd(): Violation | undefined;
  /** Returns whether a key is meant to outlast the run, and so is no leak. */
  readonly isKept?: (key: string) => boolean;
}

/** Starts the tasks of an application with `world.spawn()`. */
export interface Workload {
  (world: World): Checker;
  /** Maps any environment to one that the workload supports. */
  readonly restrict?: (environment: Environment) => Environment;
}

/** Checks invariants, given by name, and returns the first violation. */
export function findViolation<Subject>(
  invariants: Readonly<Record<string, Invariant<Subject>>>,
  subject: Subject,
): Violation | undefined {
  for (const [invariant, check] of Object.entries(invariants)) {
    for (const detail of check(subject)) return { invariant, detail };
  }
  return undefined;
}
