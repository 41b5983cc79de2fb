import { NodeFailure, type RedlockNode } from './redlock-node.js';

/** The replies and failures received so far for one request to all nodes. */
export class QuorumCall<T> {
  /** The outcome for each node, by its index; `undefined` while the request is in flight. */
  readonly votes: ({ readonly reply: T } | NodeFailure | undefined)[];

  constructor(readonly size: number) {
    this.votes = Array.from({ length: size }, () => undefined);
  }

  /** The smallest number of nodes that is more than half. */
  get majority(): number {
    return Math.floor(this.size / 2) + 1;
  }

  get replies(): T[] {
    return this.votes.flatMap((vote) => (vote !== undefined && 'reply' in vote ? [vote.reply] : []));
  }

  get failures(): NodeFailure[] {
    return this.votes.filter((vote) => vote instanceof NodeFailure);
  }

  /** The number of nodes that have neither replied nor failed yet. */
  get pending(): number {
    return this.votes.filter((vote) => vote === undefined).length;
  }

  /** The number of nodes without a reply, whether failed or pending. */
  get unknown(): number {
    return this.size - this.replies.length;
  }

  /** Whether a majority of the nodes has replied. */
  get hasQuorum(): boolean {
    return this.replies.length >= this.majority;
  }

  count(matches: (reply: T) => boolean): number {
    return this.replies.filter(matches).length;
  }

  /** Returns whether a majority of the nodes gave a matching reply, or `undefined` if that depends on nodes without a reply. */
  majorityMatches(matches: (reply: T) => boolean): boolean | undefined {
    const votes = this.count(matches);
    if (votes >= this.majority) return true;
    return votes + this.unknown < this.majority ? false : undefined;
  }
}

export interface NodeCall<T> {
  /** Sends the request to one node. `wanted` returns `false` once the outcome is decided, for requests that wait for a connection. */
  readonly request: (node: RedlockNode, index: number, wanted: () => boolean) => Promise<T>;
  /** Returns whether the replies so far decide the outcome, so that the remaining nodes need not be awaited. */
  readonly decided: (quorum: QuorumCall<T>) => boolean;
  /** Whether to wait for every responsive node even after the outcome is decided. Default `false`. */
  readonly awaitAll?: boolean;
}

/** Sends a request to all nodes in parallel. Never rejects: a node's failure is recorded in the result. */
export function broadcast<T>(nodes: readonly RedlockNode[], call: NodeCall<T>): Promise<QuorumCall<T>> {
  const { request, decided, awaitAll = false } = call;
  const quorum = new QuorumCall<T>(nodes.length);
  const expected = new Set(awaitAll ? nodes.filter(({ up }) => up) : []);
  return new Promise((resolve) => {
    let isSettled = false;
    const wanted = (): boolean => !isSettled;
    nodes.forEach((node, index) => {
      const record = (vote: { readonly reply: T } | NodeFailure): void => {
        quorum.votes[index] = vote;
        expected.delete(node);
        if (isSettled || (quorum.pending > 0 && (expected.size > 0 || !decided(quorum)))) return;
        isSettled = true;
        resolve(quorum);
      };
      request(node, index, wanted).then(
        (reply) => record({ reply }),
        (error: unknown) => record(error instanceof NodeFailure ? error : new NodeFailure(error as Error, true)),
      );
    });
  });
}
