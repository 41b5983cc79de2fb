import { sleep, type Clock } from '../../../utils/clock.js';
import { holdersOf } from '../../contract/index.js';
import type { Backend } from '../backend/backend.js';
import { checkedInspect } from '../backend/reply-validation.js';
import type { Lease } from '../holding/lease.js';

/** Limits the routine verifications to 50 a second for each store. */
const MIN_TURN_MS = 20;

/** The last queued verification of each store. */
const queues = new WeakMap<Backend, Promise<void>>();

/**
 * Verifies one key at a time. Calls pile up behind many keys when the store is slow, and their reads must not take its
 * connections from acquisitions.
 */
export function verifyInTurn(clock: Clock, backend: Backend, key: string, leasesOf: () => Lease[]): Promise<void> {
  const turn = (queues.get(backend) ?? Promise.resolve()).then(async () => {
    const leases = leasesOf();
    if (leases.length === 0) return;
    await Promise.all([verifyLeases(backend, key, leases), sleep(clock, MIN_TURN_MS, { keepAlive: false })]);
  });
  queues.set(backend, turn);
  return turn;
}

/** Ends the leases that the store no longer has. Never rejects. */
export async function verifyLeases({ store }: Backend, key: string, leases: readonly Lease[]): Promise<void> {
  const live = leases.filter((lease) => lease.check());
  if (live.length === 0) return;
  let owners: ReadonlySet<string | undefined>;
  try {
    owners = new Set(holdersOf(await checkedInspect(store, key)).map(({ owner }) => owner));
  } catch {
    // Renewals report an outage.
    return;
  }
  // A holder without an owner token could be any of them.
  if (owners.has(undefined)) return;
  await Promise.all(live.filter(({ storeHold }) => !owners.has(storeHold.owner)).map((lease) => lease.onMissing()));
}
