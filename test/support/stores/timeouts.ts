/** Store timeouts that a stalled machine does not reach. */
export const TIMEOUTS = { commandTimeout: 5_000, connectTimeout: 10_000 } as const;
