import { NodeFailure } from './node.link.js';
import type { RedlockNode } from './redlock.node.js';

/** The answers of all nodes to one question, as far as they have come. */
export class QuorumCall<T> {
  /** By the node's index in the list. */
  readonly votes: ({ readonly reply: T } | NodeFailure | undefined)[];

  constructor(readonly size: number) {
    this.votes = Array.from({ length: size }, () => undefined);
  }

  /** More than half. */
  get majority(): number {
    return Math.floor(this.size / 2) + 1;
  }

  get replies(): T[] {
    return this.votes.flatMap((vote) => (vote !== undefined && 'reply' in vote ? [vote.reply] : []));
  }

  get failures(): NodeFailure[] {
    return this.votes.filter((vote) => vote instanceof NodeFailure);
  }

  /** How many have neither answered nor failed yet. */
  get open(): number {
    return this.votes.filter((vote) => vote === undefined).length;
  }

  /** How many have not answered, or not yet. */
  get unknown(): number {
    return this.size - this.replies.length;
  }

  /** Whether a majority has answered. */
  get answered(): boolean {
    return this.replies.length >= this.majority;
  }

  count(matches: (reply: T) => boolean): number {
    return this.replies.filter(matches).length;
  }

  /** Whether that is so at a majority of the nodes; `undefined` while it depends on those that have not answered. */
  most(matches: (reply: T) => boolean): boolean | undefined {
    const votes = this.count(matches);
    if (votes >= this.majority) return true;
    return votes + this.unknown < this.majority ? false : undefined;
  }
}

export interface NodeCall<T> {
  /** @param wanted whether the answer still matters, for requests that have to wait for a connection */
  readonly ask: (node: RedlockNode, index: number, wanted: () => boolean) => Promise<T>;
  /** Whether what is known is enough. Those who have not answered then are not waited for. */
  readonly decided: (quorum: QuorumCall<T>) => boolean;
  /** Waits, also when it is decided, for the nodes from which an answer can be expected. Default `false`. */
  readonly thorough?: boolean;
}

/** Asks all nodes at once. Never rejects: each node's failure is its vote. */
export function poll<T>(nodes: readonly RedlockNode[], question: NodeCall<T>): Promise<QuorumCall<T>> {
  const { ask, decided, thorough = false } = question;
  const quorum = new QuorumCall<T>(nodes.length);
  const expected = new Set(thorough ? nodes.filter(({ up }) => up) : []);
  return new Promise((resolve) => {
    let over = false;
    const wanted = (): boolean => !over;
    nodes.forEach((node, index) => {
      const came = (vote: { readonly reply: T } | NodeFailure): void => {
        quorum.votes[index] = vote;
        expected.delete(node);
        if (over || (quorum.open > 0 && (expected.size > 0 || !decided(quorum)))) return;
        over = true;
        resolve(quorum);
      };
      ask(node, index, wanted).then(
        (reply) => came({ reply }),
        (error: unknown) => came(error instanceof NodeFailure ? error : new NodeFailure(error as Error, true)),
      );
    });
  });
}
