/** Where nobody listens: connections are refused at once. */
export const REFUSED = { host: '127.0.0.1', port: 1 };

/** The command timeout of a store at that address. A Redis client reconnects meanwhile, so a test waits for it. */
export const REFUSED_TIMEOUT_MS = 2_000;
