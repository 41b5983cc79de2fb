// The types of etcd3 and gRPC, which cannot be imported from an optional peer.

/** An `Etcd3` client of etcd3 1.1. */
export interface EtcdClient {
  readonly maintenance: { status(): Promise<unknown> };
  close(): void;
}

export interface EtcdStream<Reply> {
  write(request: object): unknown;
  end(): unknown;
  cancel(): void;
  on(event: 'data', listener: (reply: Reply) => void): unknown;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'end', listener: () => void): unknown;
}

export interface EtcdCall {
  cancel(): void;
}

export interface EtcdCallOptions {
  /** In ms since the epoch. */
  readonly deadline?: number;
  /** Receives the call, for cancellation. Only the store's own clients support this and `token`. */
  readonly started?: (call: EtcdCall) => void;
  readonly token?: string;
}
