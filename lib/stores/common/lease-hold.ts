import { leaseDeadline, type RenewOutcome, type RenewRequest, type StoreHold } from '../../core/contract/index.js';
import { inChunks } from '../../utils/in-chunks.js';

/** Shared by a store's holds, because a closure for each of thousands would cost memory. */
export interface Releaser {
  release(key: string, owner: string): Promise<boolean>;
}

/** A lock that a lease store has granted. */
export class LeaseHold implements StoreHold {
  onLost?: ((cause: unknown) => void) | undefined;
  renewalError: unknown;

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

/** A hold of a shared lock or a permit. */
export class SharedHold extends LeaseHold {}

export const isShared = ({ hold }: RenewRequest): boolean => hold instanceof SharedHold;

export interface LeaseRequest {
  readonly key: string;
  readonly owner: string;
  /** In ms. */
  readonly ttl: number;
}

export function leasesOf(requests: readonly RenewRequest[]): LeaseRequest[] {
  return requests.map(({ hold: { key, owner }, ttl }) => ({ key, owner, ttl }));
}

/** Renews leases in chunks. `send` returns when the request was sent, and whether each lease was extended. */
export function renewLeases(
  requests: readonly RenewRequest[],
  size: number,
  send: (leases: readonly LeaseRequest[]) => Promise<{ readonly start: number; readonly reply: readonly boolean[] }>,
): Promise<RenewOutcome[]> {
  return inChunks(requests, size, async (chunk): Promise<RenewOutcome[]> => {
    try {
      const { start, reply } = await send(leasesOf(chunk));
      return chunk.map(({ hold, ttl }, index) => {
        if (!reply[index]) return 'lost';
        extend(hold, start, ttl);
        return 'renewed';
      });
    } catch (error) {
      for (const { hold } of chunk) if (hold instanceof LeaseHold) hold.renewalError = error;
      return chunk.map(() => 'unknown');
    }
  });
}

/** Records a successful renewal that was sent at `start`. */
export function extend(hold: StoreHold, start: number, ttl: number): void {
  if (!(hold instanceof LeaseHold)) return;
  hold.validUntil = leaseDeadline(start, ttl);
  hold.renewalError = undefined;
}
