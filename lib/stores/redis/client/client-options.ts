/** Returns the delay before a reconnection attempt, in ms. The store's own clients never stop reconnecting. */
export const retryStrategy = (attempt: number): number => Math.min(attempt * 100, 2_000);

/** The ioredis options for connections that the store opens itself. */
export const OWN_CONNECTION_OPTIONS = {
  // Some connections are idle for a long time, so only TCP keep-alive detects that the peer is gone.
  keepAlive: 10_000,
  // After disconnect(), a timer of ioredis keeps the process alive for this long.
  disconnectTimeout: 200,
  // By the time of a reconnect, the callers of those commands have timed out.
  autoResendUnfulfilledCommands: false,
} as const;

/** The ioredis options for a subscriber connection, which has no request timeouts. */
export const SUBSCRIBER_OPTIONS = {
  ...OWN_CONNECTION_OPTIONS,
  lazyConnect: true,
  // The automatic resubscription of ioredis causes an unhandled rejection if the connection closes in the meantime.
  autoResubscribe: false,
  // The test message proves readiness. Without permission for INFO, the check would log a warning at each reconnect.
  enableReadyCheck: false,
  enableOfflineQueue: true,
  maxRetriesPerRequest: null,
  socketTimeout: undefined,
  commandTimeout: undefined,
} as const;
