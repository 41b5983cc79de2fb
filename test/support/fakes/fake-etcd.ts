import type { EtcdStream } from '../../../lib/stores/coordination/etcd/etcd-driver.js';
import type { EtcdKeepAliveReply, EtcdTxnReply } from '../../../lib/stores/coordination/etcd/etcd-protocol.js';
import type { RawClient } from '../../../lib/stores/coordination/etcd/etcd3-internals.js';

/** An etcd client whose server has no keys. It replies when `held` has settled. */
export class FakeEtcd implements RawClient {
  term = '2';
  /** The Raft term in the replies to reads. Default: `term`, as in the replies to keep-alives. */
  readTerm: string | undefined;
  ttl = 10;
  granted = 0;
  revoked = 0;
  keepAlives = 0;
  reads = 0;
  /** Awaited before the reply to a keep-alive or a lease grant. */
  held: Promise<unknown> = Promise.resolve();
  /** Awaited before the reply to a transaction. */
  heldTxn: Promise<unknown> = Promise.resolve();
  /** The deleted names. */
  readonly removed: string[] = [];
  removalTries = 1;
  removal: () => Promise<boolean> = () => Promise.resolve(false);
  /** The error of keep-alives and revocations. */
  failure: Error | undefined;

  readonly kv: RawClient['kv'] = {
    txn: async (request) => {
      this.reads += 1;
      await this.heldTxn;
      return this.#empty((request as { success: readonly unknown[] }).success.length);
    },
    deleteRange: async (request, options) => {
      // etcd3 reads the deadline at each of its own attempts.
      for (let tries = this.removalTries; tries > 0; tries -= 1) await Promise.resolve(options?.deadline);
      this.removed.push(String((request as { key: Buffer }).key));
      return { deleted: (await this.removal()) ? '1' : '0' };
    },
  };

  readonly leaseClient: RawClient['leaseClient'] = {
    leaseGrant: async () => {
      this.granted += 1;
      await this.held;
      return { TTL: String(this.ttl) };
    },
    leaseRevoke: async () => {
      if (this.failure) throw this.failure;
      this.revoked += 1;
    },
    leaseTimeToLive: async () => ({ TTL: String(this.ttl), keys: [] }),
    leaseKeepAlive: async () => this.#keepAliveStream(),
  };

  readonly watchClient: RawClient['watchClient'] = {
    watch: () => Promise.reject(new Error('14 UNAVAILABLE: there are no watches here')),
  };

  readonly auth: RawClient['auth'] = {
    authenticate: () => Promise.reject(new Error('9 FAILED_PRECONDITION: etcdserver: authentication is not enabled')),
  };

  readonly maintenance: RawClient['maintenance'] = { status: async () => ({ version: '3.5.13' }) };

  close(): void {
    // Nothing is open.
  }

  #empty(operations: number): EtcdTxnReply {
    const header = { revision: '7', raft_term: this.readTerm ?? this.term };
    return {
      header,
      succeeded: true,
      responses: Array.from({ length: operations }, () => ({ response_range: { kvs: [], count: '0' } })),
    };
  }

  #keepAliveStream(): EtcdStream<EtcdKeepAliveReply> {
    const listeners: Record<string, (value?: never) => void> = {};
    const reply = async (): Promise<void> => {
      const { term, failure } = this;
      await this.held;
      this.keepAlives += 1;
      if (failure) listeners['error']?.(failure as never);
      else listeners['data']?.({ header: { revision: '7', raft_term: term }, TTL: String(this.ttl) } as never);
    };
    return {
      write: () => void reply(),
      end: () => undefined,
      cancel: () => undefined,
      on: (event: string, listener: (value: never) => void) => (listeners[event] = listener as never),
    };
  }
}
