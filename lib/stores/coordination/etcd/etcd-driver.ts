// The types of etcd3 and gRPC. etcd3 is an optional peer, so they cannot be imported.

/** An `Etcd3` client of etcd3 1.1. */
export interface EtcdClient {
  readonly maintenance: { status(): Promise<unknown> };
  close(): void;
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
  /** The auth token. Only the store's own clients send it. */
  readonly token?: string;
}
