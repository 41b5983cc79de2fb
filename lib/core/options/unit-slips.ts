/** For each option, the value below which a plain number was probably meant as seconds. */
const MIN_PLAUSIBLE_MS: Readonly<Record<string, number>> = {
  ttl: 1000,
  maxHold: 1000,
  minHold: 100,
  shutdownTimeout: 100,
  wait: 100,
};

/**
 * Returns a warning for each duration that was probably meant as seconds. `0` and strings with a unit are unambiguous.
 */
export function durationUnitWarnings(given: object, place: string): string[] {
  return Object.entries(given).flatMap(([name, value]: [string, unknown]) => {
    // A string without a unit, as read from an environment variable, also means milliseconds.
    const isNumber = typeof value === 'number' || (typeof value === 'string' && /^\d+$/.test(value));
    if (!isNumber || Number(value) <= 0 || Number(value) >= (MIN_PLAUSIBLE_MS[name] ?? 0)) return [];
    return [
      `${place}: ${name} is ${value}, which is ${value} ms. Write '${value}s' for seconds, or '${value}ms' for milliseconds.`,
    ];
  });
}
