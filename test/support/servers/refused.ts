/** Where nobody listens: connections are refused at once. */
export const REFUSED = { host: '127.0.0.1', port: 1 };
