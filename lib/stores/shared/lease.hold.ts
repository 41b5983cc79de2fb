import { leaseDeadline, type RenewOutcome, type RenewRequest, type StoreHold } from '../../core/contract/index.js';
import { inChunks } from '../../utils/in-chunks.js';

/** What releases the locks of a store: one object for all of them, since thousands may be held. */
export interface Releaser {
  release(key: string, owner: string): Promise<boolean>;
}

/** A lock that a lease store has granted. */
export class LeaseHold implements StoreHold {
  onLost?: ((cause: unknown) => void) | undefined;

  constructor(
    readonly key: string,
    readonly owner: string,
    readonly fence: bigint | undefined,
    public validUntil: number,
    private readonly locks: Releaser,
  ) {}

  release(): Promise<boolean> {
    return this.locks.release(this.key, this.owner);
  }
}

/** One of several holders of a key. */
export class SharedHold extends LeaseHold {}

export const isShared = ({ hold }: RenewRequest): boolean => hold instanceof SharedHold;

/** What a store renews of a hold. */
export interface Lease {
  readonly key: string;
  readonly owner: string;
  /** ms. */
  readonly ttl: number;
}

export function leasesOf(requests: readonly RenewRequest[]): Lease[] {
  return requests.map(({ hold: { key, owner }, ttl }) => ({ key, owner, ttl }));
}

/** Renews leases by parts of at most `size`. `send` says of each whether it was extended, and when the request was sent. */
export function renewLeases(
  requests: readonly RenewRequest[],
  size: number,
  send: (leases: readonly Lease[]) => Promise<{ readonly start: number; readonly reply: readonly boolean[] }>,
): Promise<RenewOutcome[]> {
  return inChunks(requests, size, async (chunk): Promise<RenewOutcome[]> => {
    try {
      const { start, reply } = await send(leasesOf(chunk));
      return chunk.map(({ hold, ttl }, index) => {
        if (!reply[index]) return 'lost';
        extend(hold, start, ttl);
        return 'renewed';
      });
    } catch {
      return chunk.map(() => 'unknown');
    }
  });
}

/** Moves the end of a hold whose renewal was sent at `start` and granted. */
export function extend(hold: StoreHold, start: number, ttl: number): void {
  if (hold instanceof LeaseHold) hold.validUntil = leaseDeadline(start, ttl);
}
