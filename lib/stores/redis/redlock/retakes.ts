import { broadcast } from './quorum-call.js';
import type { RedlockNode, VoteCall } from './redlock-node.js';

/** A lease that is being renewed. */
export interface Renewal extends VoteCall {
  /** The round of its votes. */
  readonly round: number;
}

interface Holder {
  /** The nodes that may have a retaken vote that does not count yet. */
  readonly unconfirmed: Set<RedlockNode>;
  isRetaking: boolean;
}

/**
 * Restores the votes that holders lack, so that a lock survives when the nodes lose their data one at a time.
 *
 * A request can arrive after its lock has ended. A retaken vote therefore counts only once the holder's other votes
 * have been seen to be a majority *after* it was granted. The votes that count have thus been a majority without
 * interruption, and an ended lock is never revived.
 */
export class Retakes {
  /** By owner, the holders that are being renewed or have an unconfirmed vote. */
  readonly #holders = new Map<string, Holder>();

  constructor(
    private readonly nodes: readonly RedlockNode[],
    private readonly nodeTimeoutMs: number,
  ) {}

  /** Whether the owner's vote on a node counts towards its majority. */
  counts(owner: string, node: RedlockNode): boolean {
    return this.#holders.get(owner)?.unconfirmed.has(node) !== true;
  }

  /**
   * Retakes votes after a renewal, unless the lock has ended by then. Must be called when the renewal starts. Never
   * rejects.
   *
   * @param missing resolves to the nodes that lack the vote, or to none unless a majority has renewed it
   */
  async after(renewal: Renewal, missing: Promise<readonly RedlockNode[]>): Promise<void> {
    const { owner } = renewal;
    const holder = this.#holders.get(owner) ?? { unconfirmed: new Set(), isRetaking: false };
    if (holder.isRetaking) return;
    holder.isRetaking = true;
    this.#holders.set(owner, holder);
    await Promise.allSettled((await missing).map((node) => this.#retake(renewal, holder, node)));
    holder.isRetaking = false;
    if (holder.unconfirmed.size === 0 && this.#holders.get(owner) === holder) this.#holders.delete(owner);
  }

  /** Cancels the retakes of an owner whose lock ends. Returns the nodes whose vote does not count. */
  end(owner: string): ReadonlySet<RedlockNode> | undefined {
    const holder = this.#holders.get(owner);
    this.#holders.delete(owner);
    return holder?.unconfirmed;
  }

  /** After a refusal or a failure, the vote remains unconfirmed, and the next renewal tries again. */
  async #retake(renewal: Renewal, holder: Holder, node: RedlockNode): Promise<void> {
    const { key, owner, round } = renewal;
    const { unconfirmed } = holder;
    const isHeld = (): boolean => this.#holders.get(owner) === holder;
    if (!isHeld()) return;
    unconfirmed.add(node);
    const { granted } = await node.vote(renewal, round, this.nodeTimeoutMs, isHeld);
    if (!granted) return;
    const quorum = await broadcast(this.nodes, {
      request: async (other) => !unconfirmed.has(other) && (await other.inspect(key))?.owner === owner,
      decided: (votes) => votes.majorityMatches(Boolean) !== undefined,
    });
    if (quorum.majorityMatches(Boolean)) unconfirmed.delete(node);
  }
}
