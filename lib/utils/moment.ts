let latest = 0;

/** Returns a number that is larger than all earlier ones. Unlike the time, it orders any two events of the process. */
export const nextMoment = (): number => (latest += 1);
