import { hasMethod, show } from '../../../core/options/index.js';

export interface EtcdHeader {
  readonly revision: string;
  /** The Raft term, as known to the member that replied. */
  readonly raft_term: string;
}

export interface EtcdKeyValue {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly create_revision: string;
  readonly mod_revision: string;
  readonly lease: string;
}

export interface EtcdTxnReply {
  readonly header: EtcdHeader;
  readonly succeeded: boolean;
  readonly responses: readonly {
    readonly response_range?: { readonly kvs: readonly EtcdKeyValue[]; readonly count: string };
  }[];
}

export interface EtcdKeepAliveReply {
  readonly header: EtcdHeader;
  readonly TTL: string;
}

export interface EtcdTimeToLiveReply {
  readonly TTL: string;
  readonly keys: readonly Buffer[];
}

export interface EtcdWatchReply {
  readonly header: EtcdHeader;
  readonly watch_id: string;
  readonly created: boolean;
  readonly canceled: boolean;
  readonly cancel_reason?: string;
  readonly events: readonly unknown[];
}

/** A bidirectional gRPC stream. */
export interface EtcdStream<Reply> {
  write(request: object): unknown;
  end(): unknown;
  cancel(): void;
  on(event: 'data', listener: (reply: Reply) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'end', listener: () => void): unknown;
}

/** A gRPC call in flight. */
export interface EtcdCall {
  cancel(): void;
}

/** The options of a gRPC call. */
export interface EtcdCallOptions {
  /** The deadline, in ms since the Unix epoch. */
  readonly deadline?: number;
  /** Receives the call when it starts, so that it can be cancelled. Only the store's own clients call it. */
  readonly started?: (call: EtcdCall) => void;
}

/** The members of an `Etcd3` client (etcd3 1.x) that the store uses. */
export interface EtcdClient {
  readonly kv: {
    txn(request: object, options?: EtcdCallOptions): Promise<EtcdTxnReply>;
    deleteRange(request: object, options?: EtcdCallOptions): Promise<{ readonly deleted: string }>;
  };
  readonly leaseClient: {
    leaseGrant(request: object, options?: EtcdCallOptions): Promise<{ readonly TTL: string }>;
    leaseRevoke(request: object, options?: EtcdCallOptions): Promise<unknown>;
    leaseTimeToLive(request: object, options?: EtcdCallOptions): Promise<EtcdTimeToLiveReply>;
    leaseKeepAlive(options?: EtcdCallOptions): Promise<EtcdStream<EtcdKeepAliveReply>>;
  };
  readonly watchClient: {
    watch(options?: EtcdCallOptions): Promise<EtcdStream<EtcdWatchReply>>;
  };
  readonly maintenance: {
    status(options?: EtcdCallOptions): Promise<{ readonly version: string }>;
  };
  close(): void;
}

/** Describes a value that is not a supported client, for an error message. Returns `undefined` if it is supported. */
export function clientProblem(client: unknown): string | undefined {
  const { kv, leaseClient, watchClient, close } = Object(client) as Record<string, unknown>;
  if (!hasMethod(kv, 'txn') || !hasMethod(leaseClient, 'leaseKeepAlive') || !hasMethod(watchClient, 'watch'))
    return show(client);
  // A namespace has no close(). It is rejected because the raw calls used here would bypass its prefix.
  return typeof close === 'function' ? undefined : 'a namespace of a client';
}
