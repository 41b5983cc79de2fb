// Patterns for PUBSUB CHANNELS. They leave out the channel of forced releases, which all processes share.

/** The wake-up channel of each process of a Redis store. */
export const wakeChannels = (prefix = '*'): string => `${prefix}:wake:${'?'.repeat(32)}`;

/** The channel of each key that a Redlock store waits for. */
export const RELEASE_CHANNELS = '*released:?*';
