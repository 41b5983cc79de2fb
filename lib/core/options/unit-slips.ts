/** Below this, a number was hardly meant as milliseconds: nobody gives a lock 30 ms, or queues for 5. */
const UNLIKELY: Readonly<Record<string, number>> = {
  ttl: 1000,
  maxHold: 1000,
  minHold: 100,
  shutdownTimeout: 100,
  wait: 100,
};

/** Warnings of durations in code that look like seconds. `0` and texts with a unit say what they mean. */
export function unitSlips(given: object, place: string): string[] {
  return Object.entries(given).flatMap(([name, value]: [string, unknown]) => {
    // A text without a unit, as an environment variable has it, is in ms as well.
    const isNumber = typeof value === 'number' || (typeof value === 'string' && /^\d+$/.test(value));
    if (!isNumber || Number(value) <= 0 || Number(value) >= (UNLIKELY[name] ?? 0)) return [];
    return [
      `${place}: ${name} is ${value}, which is ${value} ms. Write '${value}s' for seconds, or '${value}ms' if that is meant.`,
    ];
  });
}
