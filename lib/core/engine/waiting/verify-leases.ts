import type { Backend } from '../backend/backend.js';
import { checkedInspect } from '../backend/reply-validation.js';
import type { Lease } from '../holding/lease.js';

/** Ends those of a key's leases that the store no longer has. One read covers them all. Never rejects. */
export async function verifyLeases({ store }: Backend, key: string, leases: readonly Lease[]): Promise<void> {
  const live = leases.filter((lease) => lease.check());
  if (live.length === 0) return;
  let owners: ReadonlySet<string | undefined>;
  try {
    const found = await checkedInspect(store, key);
    owners = new Set(found && (found.holders ?? [found]).map(({ owner }) => owner));
  } catch {
    // Renewals report an outage.
    return;
  }
  // A holder without an owner token could be any of them.
  if (owners.has(undefined)) return;
  await Promise.all(live.filter(({ storeHold }) => !owners.has(storeHold.owner)).map((lease) => lease.onMissing()));
}
