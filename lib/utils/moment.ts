let latest = 0;

/** Returns an increasing number which, unlike the time, orders any two events of the process. */
export const nextMoment = (): number => (latest += 1);
