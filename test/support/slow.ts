// The marks for a slow test in a spec of level 1. It runs at level 2 instead, in the project `variants`, so it must
// only repeat or exhaust what another test of level 1 covers. `environment.mjs` divides a spec between the two.
import { describe, test } from '@jest/globals';

/** Marks the tests that `define` defines. */
export function slow(define: () => void): void {
  describe('[slow]', define);
}

/** Is like `describe.each(rows)` or `it.each(rows)`, but marks every row after the first. */
export function slowAfterFirst<Row extends [string, ...unknown[]]>(
  kind: typeof describe | typeof test,
  rows: readonly Row[],
) {
  const each = kind.each as (rows: readonly Row[]) => (title: string, body: (...row: Row) => unknown) => void;
  return (title: string, body: (...row: Row) => unknown): void => {
    each(rows.slice(0, 1))(title, body);
    slow(() => each(rows.slice(1))(title, body));
  };
}

/** The runner for `storeConformance()` that marks the suite's slow groups. */
export const markingSlowGroups = {
  describe,
  test,
  describeSlow: (name: string, body: () => void): void => slow(() => describe(name, body)),
};
