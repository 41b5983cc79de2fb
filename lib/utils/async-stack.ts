const MAX_FRAMES = 100;

/**
 * Returns the frames of the running code, and of the async functions that await it, which `util.getCallSites()` leaves
 * out. The text of a stack would not do, because source maps rename its functions.
 */
export function asyncStack(): readonly NodeJS.CallSite[] {
  const original = {
    stackTraceLimit: Error.stackTraceLimit,
    prepareStackTrace: Reflect.get(Error, 'prepareStackTrace'),
  };
  Object.assign(Error, { stackTraceLimit: MAX_FRAMES, prepareStackTrace: (_: Error, frames: unknown) => frames });
  const frames: unknown = new Error().stack;
  Object.assign(Error, original);
  return Array.isArray(frames) ? (frames as NodeJS.CallSite[]) : [];
}
