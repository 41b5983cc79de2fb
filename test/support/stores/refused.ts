/** Where nobody listens: connections are refused at once. */
export const REFUSED = { host: '127.0.0.1', port: 1 };

/** The command timeout of a Redis store at {@link REFUSED}. Short, because a request fails only when it times out. */
export const REFUSED_TIMEOUT_MS = 2_000;
