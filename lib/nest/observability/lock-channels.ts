import { channel } from 'node:diagnostics_channel';
import { LOCK_EVENT_NAMES, type LockEventHub } from '../../core/engine/lock-events.js';

/**
 * Returns the channel name of an event, for example `nestjs-distributed-lock:leadership-acquired` for
 * `leadershipAcquired`.
 */
export function channelOf(event: string): string {
  return `nestjs-distributed-lock:${event.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** Publishes every event on a channel of `node:diagnostics_channel`, for code that has no access to the application's `LockService`. */
export function publishLockEvents(events: LockEventHub): void {
  for (const name of LOCK_EVENT_NAMES) events.channels.set(name, channel(channelOf(name)));
}
